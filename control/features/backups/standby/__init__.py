"""Keeps restoring another cluster's backups for each Standby, and promotes it.

Before the promotion, only objects that do nothing on their own are written, and the built-in
volumes are kept filled. All of a backup's objects wait in a `stash`, so that the promotion needs no
repository. `worker` drives a Standby, `objects` and `volumes` carry out its steps, and `decisions`
and `placement` are pure.
"""
