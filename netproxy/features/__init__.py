"""The features' code in netproxy. See `holdfast.api.feature_table`."""
