# coordinate-wise trimmed mean, without the f largest and f smallest
# @title trimmed mean
name: trimmed_mean
faulty: auto  # f, messages of an update that may be arbitrary; null: a quarter of them, at least 1; auto: that, or the run's attackers if they are more
