"""Keeps restoring another cluster's backups for each Standby, and promotes it.

Before the promotion, only objects that do nothing on their own are written, and the built-in
volumes are kept filled. Scaling the other objects to zero instead would need a rule for each kind,
and could not stop an operator. All of a backup's objects wait in a `stash`, so that the promotion
needs no repository. `worker` drives a Standby, `objects` and `volumes` carry out its steps, and
`decisions` and `placement` are pure.

A standby never promotes itself, because it cannot tell a dead cluster from an unreachable one.
"""
