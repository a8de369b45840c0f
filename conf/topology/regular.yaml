# connected random regular graph
# @title {degree}-regular graph | regular graph
name: regular
degree: 3  # neighbours of each worker; `workers` times `degree` is even
