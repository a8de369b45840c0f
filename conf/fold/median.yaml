# coordinate-wise median
# @title median
name: median
