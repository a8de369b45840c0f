# 8 x 8 handwritten digits from scikit-learn; 1,797 samples, 10 classes
name: digits
validation_fraction: 0.2  # held-out share, equal for every class, the same samples for every seed
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
normalize: false  # [mean, std] of pixels in [0, 1], each a number or a list by channel, as in torchvision; true: those of the training set
whiten: null  # ε of ZCA whitening, 0.01 to 0.1 for images; null: features as they are
