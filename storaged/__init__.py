"""`holdfast storaged`: serves replicated volumes by driving the distribution's Ceph.

`pool` formats disks and runs Ceph's servers, which outlive the daemon. On nodes with a monitor,
`pool.state` translates what Ceph says, and `pool.steps` decides which commands it gets.

`csi` is the driver. The leader sends the controller service's calls to a node with a monitor, and
names a Ceph user for each attachment. `clients` connects a volume through the kernel, or else
through FUSE.

Only nodes talk to Ceph, so a control node needs none of its packages.
"""
