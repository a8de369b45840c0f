# @package _global_
# an optimizer whose weights assume that the inner momentum starts afresh in every window
local:
  on_pull: ${reset_if:${optimizer.momentum}}
