# the cluster of Hermans (2017), fitted to its 98 published training times and its staleness histogram
# n workers compute or queue at one server. Model and batches are the thesis's: 784-1000-2000-1000-10, 128 samples.
# `python -m scripts.thesis.fit` finds these values; no accuracy enters the fit.
defaults:
  - homogeneous
  - _self_
name: thesis
start_s: 18.7  # Spark's start and the first pulls, which the published times contain
step:
  seconds: 0.362  # one step on one core
  cv: 1.27  # steps are drawn independently, so a window of 15 varies by a third
  spread: 0.0812
stragglers:  # for the rare staleness above 60
  chance: 0.00149
  factor: 4.0  # not fitted
server:
  seconds: 0.385  # one commit in a server of Python threads, with transfer
  law: gamma
  cv: 1.08
  pull: queued  # dist-keras sends commit and pull separately, and each takes the server's lock
