# inner product manipulation: Byzantine workers send the negated honest mean
# @title IPM attack (attackers: {attackers}) | IPM attack
name: ipm
attackers: null  # how many workers, or which ones: [0,3]; must be set
scale: 0.5  # length of what they send, in that of the mean; below 1 it hides among honest messages
