"""Published results of other authors, and ours beside them."""
