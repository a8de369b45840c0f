"""Using what a run has trained: its weights, predictions on new samples, and export."""
