# random-k sparsification with a shared seed, so that no indices are sent
# @title random-{count} | random-k {share%} | random-k
name: randomk
share: 0.01  # k / d
count: null  # k; overrides `share`
unbiased: false  # true: what is sent is multiplied by d / k; set error_feedback=false then
seed: ${seed}  # of the places
error_feedback: true  # sends later what is left out; a share below 1 lets it fade
