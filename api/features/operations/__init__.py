"""The kind Operation."""
