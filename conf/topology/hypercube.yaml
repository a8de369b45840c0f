# hypercube: log2(n) neighbours; n is a power of two
# @title hypercube
name: hypercube
