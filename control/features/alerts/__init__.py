"""Sends the lasting problems of the cluster to receivers, once when they begin and end."""
