"""Writes that are under way together: those that can share a commit, and those about one object."""
