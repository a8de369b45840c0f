# ring: two neighbours
# @title ring
name: ring
