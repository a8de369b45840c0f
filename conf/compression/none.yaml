# no compression
# @title uncompressed
name: none
