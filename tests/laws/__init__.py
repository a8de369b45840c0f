"""Laws that need no reference, checked on drawn configurations."""
