# @package _global_
# does a single model learn more from an ensemble than from the labels alone? ensemble, student, and the same without it
# About 5 s per run on two cores, 3 runs per seed; every seed has an ensemble of its own. Without -m only the last one runs.
#   distopt run -m experiment=distillation seed=0,1,2,3,4
defaults:
  - distillation/alone
hydra:
  sweeper:
    params:
      experiment: distillation/ensemble,distillation/student,distillation/alone
