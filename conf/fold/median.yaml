# coordinate-wise median
name: median
