# your own ratings of items by users, a row each
name: ratings
file: null  # path of the table, or a folder or pattern of shards; required
kind: ratings  # what is predicted: ratings, or ranking: which items a user has, a user per sample
user: user  # columns, by name or by position from 0
item: item
rating: rating  # a number; kind=ranking does not read it
encoding: auto  # such as utf-8, cp1252 or shift_jis
skip_rows: auto  # lines before the table, such as a title
header: auto  # whether the first row names the columns; without one their names are positions from 0
sep: auto  # what separates columns: a character, ::, tab or space
decimal: auto  # "." or ","
clean: true  # false: numbers, names and missing values only as pandas reads them
validation_file: null  # table to validate on; null: part of the ratings is held out
validation_fraction: 0.2  # held-out share of each user's ratings, never all of them, the same for every seed
partition: iid  # how the samples are divided among the workers, such as dirichlet for non-IID shards
alpha: 0.5  # of partition=dirichlet; smaller values make the users of workers more different
resident: auto  # keep all samples on the device; false: fetch each window's; auto: unless they are large and in files
