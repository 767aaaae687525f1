"""Restores the objects of a backup through the API, with the caller's own permissions.

`choice` selects the backups, `reading` fetches them and looks at the cluster, `plan` decides what
to write, `runner` writes it, and `data` waits for the leader to fill the claims. Nothing here
prints or asks.
"""
