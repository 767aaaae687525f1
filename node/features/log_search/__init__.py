"""A node's part of a log search."""
