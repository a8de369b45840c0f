# ALIE (a little is enough): colluding workers shift the mean within the honest variance
# @title ALIE attack (attackers: {attackers}) | ALIE attack
name: alie
attackers: null  # how many workers, or which ones: [0,3]; must be set
deviations: null  # standard deviations from the mean; null: as many as the number of attackers can hide
