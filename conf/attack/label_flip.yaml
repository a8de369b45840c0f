# label flipping: Byzantine workers train on class C - 1 - y
# @title label-flipping attack (attackers: {attackers}) | label-flipping attack
name: label_flip
attackers: null  # how many workers, or which ones: [0,3]; must be set
