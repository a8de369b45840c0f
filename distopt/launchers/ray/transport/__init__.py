"""How calls and arrays travel between processes."""
