"""Saves volumes to a backup repository, and restores them."""
