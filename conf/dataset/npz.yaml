# your own arrays in a NumPy .npz file
name: npz
file: null  # path of the .npz file, required
kind: null  # what to predict: classes; numbers, which are scaled to mean 0 and standard deviation 1; or labels of 0 and 1; null: classes, unless the labels look like counts
train_x: train_x  # name of the array of features, one row per sample
train_y: train_y  # name of the array of labels; with kind=labels one column each
validation_x: null  # names of the arrays to validate on; null: part of the training arrays is held out
validation_y: null
validation_fraction: 0.2  # held-out share, equal for every class, the same samples for every seed
key: null  # array with a whole number or text per training sample by which partition=label and dirichlet divide; null: the class
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
whiten: null  # ε of ZCA whitening, 0.01 to 0.1 for images; null: features as they are
