"""Which optimizer suits a model and a cluster: predicted utilisation, or the measured time to a target."""
