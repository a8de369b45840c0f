# Krum: the one message that is nearest to most others
# @title Krum
name: krum
faulty: null  # f, messages of an update that may be arbitrary; null: a quarter of them, at least 1
