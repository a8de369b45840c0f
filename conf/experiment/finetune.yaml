# @package _global_
# which optimizer fine-tunes a pretrained language model best over a WAN? pythia-14m on Python's help texts, 4 workers
# About 90 s per run on one core, 4 runs per seed; needs the extra hf. Without -m only the last one runs.
# Much of this text's test half also occurs in training; to measure generalization, add dataset=austen.
#   distopt run -m experiment=finetune seed=0,1,2
defaults:
  - finetune/adag
hydra:
  sweeper:
    params:
      experiment: finetune/synchronous,finetune/local_sgd,finetune/diloco,finetune/adag
