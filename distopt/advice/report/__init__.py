"""The tables, figures and pages of advice and of the benchmark."""
