# sign flipping: Byzantine workers negate and scale their update
# @title sign-flipping attack (attackers: {attackers}) | sign-flipping attack
name: sign_flip
attackers: null  # how many workers, or which ones: [0,3]; must be set
scale: 10.0  # length of what they send, in that of their honest message; so one outweighs nine others
