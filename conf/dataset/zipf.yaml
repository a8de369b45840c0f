# synthetic sparse bag-of-words features with Zipf frequencies and two classes
name: zipf
samples: 4000
features: 2000  # different words
length: 40  # words of a text, of which some are the same
margin: 4.0  # how surely the words tell the class; 0: not at all
seed: 0  # of texts and weights, whatever the seed of the run
validation_fraction: 0.2  # held-out share, equal for every class, the same texts for every seed
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the classes of workers more different
