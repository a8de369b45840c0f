# 28 x 28 handwritten digits; 60,000 + 10,000 samples, 10 classes
name: mnist
root: null  # folder with the files, or with a subfolder of this name; null: $DISTOPT_DATA, the cache, the system
download: true  # download the files into the cache if they are not found
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
normalize: false  # [mean, std] of pixels in [0, 1], each a number or a list by channel, as in torchvision; true: those of the training set
whiten: null  # ε of ZCA whitening, 0.01 to 0.1 for images; null: features as they are
