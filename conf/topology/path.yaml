# path graph
name: path
