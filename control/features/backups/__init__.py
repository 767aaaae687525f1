"""Scheduled backups in restic repositories, which the leader takes, expires and restores.

The leader decides, and keeps in statuses all that a new leader needs to resume. `lifecycle` creates
and expires Backups, and `run` takes one. `worker` lists a repository, turns its manifests into
Backup objects and deletes data. `reader` serves users the parts that they may read.

Only nodes touch a volume's files, as `control.features.volumes` describes. A node's restic speaks
REST to its agent, which passes the requests over the task's stream to the `relay`.
`api.features.backups.restic` runs restic for both programs. There, `supplement` lists what restic
would lose of a volume, and `extraction` applies that list in a restore.

The client plans a restore and creates the objects, with `api.features.backups.restore`, whose
`copies` separates a renamed namespace from its original. `populate` then has nodes fill each claim
whose data source is a Backup. No pod can mount the volume until one write to the PersistentVolume
has recorded that it is complete. `standby` keeps restoring another cluster's backups.

The repository decides which backups exist, so a new cluster needs only its URL and password.
"""
