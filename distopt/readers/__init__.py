"""Users' tables, images, texts, records and ratings, with their transforms. `distopt.datasets` finds them by name."""
