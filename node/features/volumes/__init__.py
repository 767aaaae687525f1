"""Sends and receives the data of a volume that moves to another node."""
