# MNIST if its files are on this machine, else Fashion-MNIST; runs record which one
name: ${first_found:mnist,fashion_mnist}
root: null  # null: $DISTOPT_DATA, the cache, the system; to name a folder, choose one of the two data sets
download: true  # download Fashion-MNIST into the cache if neither is found
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
normalize: false  # [mean, std] of pixels in [0, 1], each a number or a list by channel, as in torchvision; true: those of the training set
whiten: null  # ε of ZCA whitening, 0.01 to 0.1 for images; null: features as they are
