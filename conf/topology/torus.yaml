# 2D torus: four neighbours
# @title torus
name: torus
rows: null  # of the grid, must divide `workers`; null: as square as possible
