"""Backups, snapshots and volume moves with real containers."""
