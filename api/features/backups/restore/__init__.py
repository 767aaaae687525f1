"""Restores the objects of a backup through the API, with the caller's own permissions.

`reading` fetches the backup and looks at the cluster, `plan` decides what to write, `runner` writes
it, and `data` waits for the leader to fill the claims. Nothing here prints or asks.
"""
