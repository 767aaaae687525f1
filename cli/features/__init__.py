"""The commands and checks of each feature. See `api.feature_table`."""
