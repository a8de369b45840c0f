# Byzantine workers send Gaussian noise
# @title noise attack (attackers: {attackers}) | noise attack
name: noise
attackers: null  # how many workers, or which ones: [0,3]; must be set
scale: 10.0  # length of what they send, in that of their honest message; so one outweighs nine others
