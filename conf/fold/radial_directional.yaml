# mean norm in the mean direction, as in Decoupled DiLoCo; not Byzantine-robust
# @title radial-directional mean
name: radial_directional
