# EF21-SGDM: EF21 after momentum, for noisy gradients
# @title EF21-SGDM with {encoder} | EF21-SGDM
defaults:
  - /compression@encoder: topk  # compression@compression.encoder=sign is another one
name: ef21_sgdm
momentum: 0.9  # of the gradient that is sent
