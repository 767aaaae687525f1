"""Waiting until objects are ready, for `holdfast apply --wait` and the `wait` option of writes."""
