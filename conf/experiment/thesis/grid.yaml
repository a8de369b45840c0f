# @package _global_
# tables 3.1, 3.2, figures 3.5, 3.7, 3.10 to 3.13 (D6 to D13): when is AGN ahead of AEASGD, over workers × window?
# About 10 minutes per run on two cores, 147 runs per seed. The thesis's AEASGD needs optimizer.atomic=false.
#   distopt run -m experiment=thesis/grid optimizer=agn,adag 'model.hidden=[200,200]'
#   distopt run -m experiment=thesis/grid optimizer=aeasgd optimizer.atomic=false 'model.hidden=[200,200]'
defaults:
  - thesis/setup
  - override /optimizer: agn
  - _self_
hydra:
  sweeper:
    params:
      optimizer: agn,aeasgd,adag
      workers: 10,15,20,25,30,35,40
      optimizer.window: 10,15,20,25,30,35,40
