# path graph
# @title path graph
name: path
