"""What a configuration means: `resolve` turns it into frozen records, which the rest of training reads."""
