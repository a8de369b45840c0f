# Multi-Krum: the mean of the m messages that are nearest to most others
# @title Multi-Krum
name: multi_krum
faulty: auto  # f, messages of an update that may be arbitrary; null: a quarter of them, at least 1; auto: that, or the run's attackers if they are more
chosen: null  # m; null: q - f - 2 of q messages
