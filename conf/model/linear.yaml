# linear regression
name: linear
l2: 0.0  # λ of λ/2 ‖W‖², which is minimized with the loss; the intercept is free
optimum: false  # find the optimum before training, and evaluate suboptimality and distance to it; needs l2 > 0
sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor
