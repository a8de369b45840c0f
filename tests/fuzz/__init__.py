"""Properties of everything that reads what others wrote: either a sensible result, or a DistoptError in few words."""
