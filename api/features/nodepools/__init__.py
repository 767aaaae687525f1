"""The kinds of node pools, which add machines when pods need them and remove idle ones."""
