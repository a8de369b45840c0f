"""From streams of tokens to blocks."""
