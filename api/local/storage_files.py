"""The storage daemon's files in a node's directory, through which it is started and retired.

The node agent creates `MARKER` while its Node has the pool's annotation. The supervisor (`holdfast
up`, or a systemd path unit) starts `holdfast storaged` whenever that file exists. When the pool has
been deleted, the daemon deletes the file and exits with code 0.

All paths are relative to the node's directory.

Pure module: no I/O, clock or randomness.
"""

DIRECTORY = "storage"
MARKER = f"{DIRECTORY}/enabled"
CEPH_CONFIG = f"{DIRECTORY}/ceph.conf"
"""On a node with a monitor, `ceph --conf` with this file acts as Ceph's administrator."""
DISKS = f"{DIRECTORY}/disks"
"""Has a directory for each disk, named by its UID. In it, `block` is the file or device."""
MONITORS = f"{DIRECTORY}/monitors"
"""Has a directory for the node's monitor, if it has one."""
