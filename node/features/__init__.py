"""The node agent's part of each feature. See `api.feature_table`."""
