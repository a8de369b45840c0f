# a random matching in each round
# @title random matchings
name: pairs
