"""What the programs share of each feature: its kinds and their rules. See `api.feature_table`."""
