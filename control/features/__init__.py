"""The control node's part of each feature. See `api.feature_table`."""
