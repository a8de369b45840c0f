# complete graph
# @title complete graph
name: complete
