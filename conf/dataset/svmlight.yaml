# your own sparse features in a file of SVMlight or LIBSVM
name: svmlight
file: null  # path of the file, or a folder or pattern of shards; required
kind: null  # what to predict: classes; numbers, which are scaled to mean 0 and standard deviation 1; or labels, any number per sample; null: classes, unless the labels look like counts
features: null  # number of features; null: as many as the highest index says
zero_based: auto  # whether indices start at 0 (true) or 1 (false); auto: at 0 if a file has that index
validation_file: null  # file to validate on; null: part of the samples is held out
validation_fraction: 0.2  # held-out share, equal for every class, the same samples for every seed
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
