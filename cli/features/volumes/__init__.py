"""The commands that list and move volumes."""
