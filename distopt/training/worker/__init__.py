"""A worker's side of training: its batches, its local steps and its devices."""
