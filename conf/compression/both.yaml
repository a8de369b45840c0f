# bidirectional compression: one method for commits, one for replies
# @title {commits} commits and {replies} replies | bidirectional compression
defaults:
  - /compression@commits: topk  # compression@compression.commits=sparse_loco is another one, none leaves them as they are
  - /compression@replies: int8  # as above
name: both
