"""Files of rows and columns, from their format to features and labels."""
