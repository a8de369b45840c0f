# your own table or documents in a folder that Hugging Face's library saved with save_to_disk
name: arrow
file: null  # path of the folder, required
kind: null  # what to predict: classes, or numbers, which are shifted and scaled to mean 0 and standard deviation 1; null: classes, unless the labels look like counts
features: null  # list of columns; null: all but the label and its copies, identifiers and free text
categorical: null  # list of further columns to one-hot encode, or the label, whose case then counts; false: not even those that the file declares categorical
label: null  # name or position of the column with the class; with kind=labels also a list; null: label, target, class, y, or the only one that can be
index_col: null  # column that only names the rows; null: those that number them; false: there is none
clean: true  # impute missing values, one-hot encode categories, read formatted numbers, merge spellings; false: numeric columns only
standardize: true  # shift and scale each feature to mean 0 and standard deviation 1 over the training part; one-hot and other features of 0 and 1 stay as they are
text: null  # column of documents, whose bytes are the tokens of a language model; for model=hf, of its texts
context: auto  # of texts: most tokens of a sample; auto: as many as model=hf reads, and 64 for other models
validation_file: null  # table to validate on; null: part of the training table is held out
validation_fraction: 0.2  # held-out share, equal for every class, the same samples for every seed; of documents the end
key: null  # column of whole numbers or text, no feature unless it is named as one, by which partition=label and dirichlet divide; null: the class
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
