"""A fixed protocol with stored, tuned baselines, so that only a new method has to train."""
