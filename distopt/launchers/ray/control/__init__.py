"""What all exchange modes share: the parts of a server-side actor, and the base classes that a mode extends."""
