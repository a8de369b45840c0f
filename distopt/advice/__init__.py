"""`distopt advise` and `distopt benchmark`, with their searches, analysis, figures and pages."""
