"""Scheduled backups in restic repositories, which the leader takes, expires and restores."""
