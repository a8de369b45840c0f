"""Everything that draws the images of the manual."""
