# ring: two neighbours
name: ring
