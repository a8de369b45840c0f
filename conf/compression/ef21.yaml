# EF21: compressed differences to an estimate of the gradient, which both sides keep
# @title EF21 with {encoder} | EF21
defaults:
  - /compression@encoder: topk  # compression@compression.encoder=sign is another one
name: ef21
