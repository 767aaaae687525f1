"""A control node's membership in the cluster, and the work that it does as the leader.

`raft_backend` and `etcd_backend` set up the two kinds of store, and `backends` picks. `joiner` adds
a new control node, `peers` carries Raft messages, and `member_list` tracks names and addresses.
`leaderelection` starts and stops the components that `leader` lists, and `isolation` closes watches
while there is no leader. `api_endpoints`, `floating_address` and `format_upgrade` are leader
components, and `marker` records which store a data directory uses. `control.main` wires them
together, and features extend them through `manager`.
"""
