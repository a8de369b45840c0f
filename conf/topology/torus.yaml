# 2D torus: four neighbours
name: torus
rows: null  # of the grid, must divide `workers`; null: as square as possible
