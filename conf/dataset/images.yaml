# your own images, in a folder with one subfolder for each class
name: images
file: null  # path of the folder, required; it may hold such folders called train and val or test
size: null  # side in pixels, or [height, width]; null: that of the images, up to 224. model=hf uses its image processor
grouped: false  # true: the folders are the classes, even if their subfolders look like classes
validation_file: null  # folder to validate on; null: val or test beside train, or else part of the images is held out
validation_fraction: 0.2  # held-out share, equal for every class, the same samples for every seed
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
