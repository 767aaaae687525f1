"""The last day's usage of a node and its pods."""
