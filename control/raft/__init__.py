"""Raft consensus: a pure core, and a shell that connects it to a disk, a network and a clock.

The core has the design of etcd-io/raft, and is tested against that library's published scripts. It
performs no I/O:

- `node` is the entry point (`RawNode`).
- `messages`, `changes`, `ready` and `storage_messages` define its inputs and outputs.
- `storage` and `log` hold the log.
- `quorum`, `inflights`, `progress`, `tracker` and `confchange` track the members.
- `core` implements the follower, candidate and leader roles.

`shell` drives the node and processes each Ready (a batch of the node's pending work) in order:
persist, then send, then apply. `wire` carries messages between members over gRPC.
"""
