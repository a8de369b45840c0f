# matrix factorisation of ratings, with biases of users and items
# @alias factorization
name: factorisation
rank: 8  # factors of a user, and of an item
l2: 0.0  # λ of λ/2 (‖factors‖² + ‖biases‖²), which is minimized with the loss
bias: true  # biases of users and items, and a mean; false: products of factors alone
optimum: false  # with bias=false, and ratings of every item by every user: evaluate suboptimality and distance to the optimum
sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor
