# any file, for byte-level language modelling
name: text
file: null  # path of the file, or a folder or pattern of shards; required
validation_file: null  # a text to validate on; null: the end of the file is held out
encoding: auto  # the text is unpacked and becomes UTF-8; raw: the file's bytes as they are
context: 64  # tokens that a prediction may look at; a sample is a block of that many
validation_fraction: 0.1  # the end of the text is held out
partition: iid  # iid, contiguous (a stretch of the text per worker), or shared (every worker draws from the whole text)
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
guessed: false  # distopt sets it, and warns, if it chose this reader because the file matched no other
