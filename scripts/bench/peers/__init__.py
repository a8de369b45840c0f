"""distopt beside other libraries on the same work. The peers' modules run in an environment without distopt."""
