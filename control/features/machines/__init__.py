"""The status of Machines, and their reboots.

Control nodes and agents report their host to the leader (`api.features.machines.reporter`), and
`tracker` writes a Machine when it changes. Nodes have no access to the objects, so the reply
carries the caller's own request. The program saves that as a file, a systemd path unit starts
`cli.features.machines.executor` as root, and its journal returns with a later report.

`reboots` derives each step of a rolling reboot from the stored objects, and `rebooter` performs it.
`api.features.machines.disruption` says whether the cluster can spare a machine, for reboots and
upgrades alike.

A Machine records its cluster's ID. A restored store has a new ID, so it discards the original's
Machines and replays none of their requests.
"""
