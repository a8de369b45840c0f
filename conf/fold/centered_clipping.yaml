# centered clipping: moves the previous aggregate by the mean of clipped differences
# @title centered clipping
name: centered_clipping
radius: null  # at which they are clipped; null: their median length
rounds: 1  # steps per update
