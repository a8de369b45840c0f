# Krum: the one message that is nearest to most others
# @title Krum
name: krum
faulty: auto  # f, messages of an update that may be arbitrary; null: a quarter of them, at least 1; auto: that, or the run's attackers if they are more
