# mean norm in the mean direction, as in Decoupled DiLoCo; not Byzantine-robust
name: radial_directional
