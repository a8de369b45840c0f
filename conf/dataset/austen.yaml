# the six novels of Jane Austen, four megabytes, of R's package janeaustenr
name: austen
root: null  # folder with the package's archive, or its Rdata.rdx and Rdata.rdb; null: $DISTOPT_DATA, the cache, the system, or else a download
context: 64  # tokens that a prediction may look at; a sample is a block of that many
validation_fraction: 0.1  # the end of the last novel is held out
partition: iid  # iid, contiguous (a stretch of the text per worker), or shared (every worker draws from the whole text)
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
