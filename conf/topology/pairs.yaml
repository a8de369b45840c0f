# a random matching in each round
name: pairs
