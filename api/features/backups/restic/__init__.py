"""Runs restic, which stores the backups. Control nodes and node agents share this package."""
