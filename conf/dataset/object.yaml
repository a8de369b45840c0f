# your own map-style data set, such as a PyTorch Dataset, from a function; dataset=./file.py:function is short for it, with kind=auto
name: object
factory: null  # file.py:function or module:function, required; it returns a data set, or a pair for training and validation
arguments: {}  # of the factory, by name
kind: null  # arrays: fields stay as they are, for your own loss; auto: the same, and pairs of an array and a class index also suit any classifier; classes, numbers: labels are renumbered or standardized; tokens: the next one is predicted; null: classes, unless the labels look like counts
classes: null  # of kind=auto: the number of classes; null: the largest label, and one more
augmentation: fresh  # random samples are drawn anew for every step; frozen: once, before training
key: null  # name or position of the field by which partition=key, label and dirichlet divide; null: the class
vocabulary: null  # of tokens: number of different ones; null: the largest one there is, and one more
validation_factory: null  # module:factory of an object to validate on; null: part of the samples is held out
validation_fraction: 0.2  # held-out share, equal for every class, the same samples for every seed; of tokens the end
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large or augmented
