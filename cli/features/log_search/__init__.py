"""Searching the logs of many pods from the command line."""
