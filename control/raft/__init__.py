"""Raft consensus: a pure core, and a shell that connects it to a disk, a network and a clock.

These parts perform no I/O:

- `node` is the entry point (`RawNode`).
- `messages`, `changes`, `ready` and `progress` define its inputs and outputs.
- `storage` and `log` hold the log, and `window` limits the work that is in progress on it.
- `core` has the roles and their rules. Start with `core.raft`.

`shell` drives the node and processes each Ready (a batch of the node's pending work) in order:
persist, then send, then apply. `wire` carries messages between members over gRPC.
"""
