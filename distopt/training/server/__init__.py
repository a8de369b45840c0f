"""The server's side of training: admitting commits, and applying updates."""
