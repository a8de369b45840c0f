"""distopt beside PyTorch and Flower on the same work. The peers' modules run in an environment without distopt."""
