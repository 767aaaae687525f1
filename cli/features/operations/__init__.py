"""The commands that create and follow Operations."""
