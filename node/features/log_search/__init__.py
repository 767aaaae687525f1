"""Searches a node's present and archived logs for the leader."""
