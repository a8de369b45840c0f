# the cluster of Hermans (2017), fitted to its 98 published training times and its histogram of commit intervals
# @title cluster of Hermans (2017)
# n workers compute or queue at one server. Model and batches are the thesis's: 784-1000-2000-1000-10, 128 samples.
# `python -m scripts.thesis.fit` finds these values; no accuracy enters the fit.
defaults:
  - homogeneous
  - _self_
name: thesis
start_s: 16.4  # Spark's start and the first pulls, which the published times contain
step:
  seconds: 0.359  # one step on one core
  cv: 1.62  # steps are drawn independently, so a window of 15 varies by 40 %
  spread: 0.0696
stragglers:  # for the rare long intervals
  chance: 0.00174
  factor: 4.0  # not fitted
network:
  collective: server  # always
server:
  seconds: 0.376  # one commit in a server of Python threads, with transfer
  law: gamma
  cv: 0.994
  pull: queued  # dist-keras sends commit and pull separately, and each takes the server's lock
