# complete graph
name: complete
