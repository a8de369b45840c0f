"""What all exchange modes share: the controller, and the protocols that a mode implements."""
