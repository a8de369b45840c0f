"""The preprocessing of tables and image files."""
