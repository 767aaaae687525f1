"""The command `holdfast alerts`."""
