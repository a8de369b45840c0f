# none: all workers are honest
# @title no attack
name: none
