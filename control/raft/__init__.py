"""Raft consensus: a pure core, and a shell that connects it to a disk, a network and a clock.

These parts perform no I/O:

- `core` has the roles and their rules. Start with `core.raft`, whose class `Raft` is one member.
- `messages` and `changes` define what members send to each other and store in their logs.
- `storage` and `log` hold the log, and `window` limits the work that is in progress on it.

`shell` gives the core its inputs and performs its effects: it writes the log, applies entries and
sends messages. `wire` carries messages between members over gRPC.
"""
