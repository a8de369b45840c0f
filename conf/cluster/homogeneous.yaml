# equal workers, ideal network and server: only compute takes time
# @title homogeneous cluster
# This file has every setting of a cluster; the other presets change some of them and keep the rest.
name: homogeneous
start_s: 0.0  # seconds before the first local step
proxy_for: null  # parameters of a larger model that this one stands for: messages, and steps on an accelerator, take that one's time
step:
  seconds: null  # mean of one local step; null: its FLOPs on an H100, but at least 0.01 per 32 samples
  accelerator: null  # a name such as a100: `seconds` then follows from the model's FLOPs; here: predict and advise time a step
  mfu: 0.4  # model FLOPs utilisation: the share of the accelerator's dense peak, in the model's precision, that a step achieves
  law: gamma  # deterministic, gamma, exponential, lognormal, pareto or trace; decides the shape of the staleness
  cv: 0.1  # std over mean of one step (gamma, lognormal, pareto); equal cores on quiet hosts still vary a little
  trace: null  # table with the columns worker,step_s for law=trace; its rows repeat if the run is longer
  spread: 0.0  # std over mean of the workers' mean step times; 0: equally fast workers
stragglers:
  chance: 0.0  # probability that a window straggles
  per: window  # step: each step straggles with that chance instead, so that a stall is as long at every window
  factor: 1.0  # a straggling window takes this many times as long
  workers: []  # ids of workers whose windows always straggle
network:  # a message takes latency_s + bytes / bytes_per_s
  up: {latency_s: 0.0, bytes_per_s: null}  # worker to server; null: no limit
  down: {latency_s: 0.0, bytes_per_s: null}  # server to worker
  workers: {latency_s: null, bytes_per_s: null}  # lists with each worker's own link, both ways; a short list repeats; null: up and down
  shared: false  # true: messages under way share the server's port, as TCP connections do; each way by itself;
  # in gossip, a worker's messages always share its link
  collective: auto  # aggregation at a barrier; auto: the faster of server and ring; server, or an all-reduce algorithm: ring,
  # doubling, halving, tree or hierarchical; their links are up and down, and server and shared have no effect
  requantize: false  # true: quantized commits take the time of an all-reduce that quantizes every partial sum; false: of an all-gather
  group_size: null  # hierarchical: workers with consecutive ranks that are close to each other
  local: {latency_s: null, bytes_per_s: null}  # links inside a group of `hierarchical`, or inside a region with a server of
  # its own (optimizer=hierarchical, halos), whose server up and down join with the global one; null: as up and down
server:
  seconds: 0.0  # work on one commit; commits are served in the order of their arrival
  count: 1  # servers, each with an equal part of the parameters, of every message and of the work, and with its own port
  colocated: null  # true: each worker holds a shard of the server, which shares its link, so count and network.shared do not
  # apply; on Ray, each node with workers holds one; false: servers are machines of their own; null: as false, but advise takes true
  law: deterministic  # as step.law, without trace
  cv: 0.0
  pull: immediate  # immediate: the reply to a commit carries the center; queued: the pull is a second message, which waits
  # behind the commits that have arrived meanwhile, and returns a fresher center
failures:
  mean_time_s: null  # mean seconds of compute between failures of a worker; null: never
  downtime_s: 0.0  # seconds until a failed worker returns
  trace: null  # table of absences, with the columns worker,start_s,end_s or worker,start_round,end_round; an empty end: never returns
  detection_s: 0.1  # seconds until the others notice a failure, if they go on without the worker or replace its client
