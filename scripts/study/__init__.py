"""The project's study: the method of `distopt advise` on fixed workloads, over exchange time / step time."""
