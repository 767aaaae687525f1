"""The revisioned key-value store that holds the cluster's state.

Commits go in, and revisions and changes come out. A change is durable before any listener sees it.
`engine` defines the interface, which has two implementations: `raft_engine` (Raft and SQLite, with
its components in `replicated`) and `etcd` (an external etcd).

- `commands` defines the data types, and `records` encodes them for the log.
- `state` is the deterministic state machine, and `retries` deduplicates commits.
- `history` and `write_behind` track what is in memory but not yet on disk.
- `image` is the SQLite schema of the saved state. `database`, `directory` and `disk` manage the
  files.
- `group_commit` batches concurrent commits, and `batches` has fast paths for large ones.
- `formats` has the version of the storage format. The migrations are in `control.migrations`.
- `encryption` encrypts Secrets at rest, and `backup` exports and restores all objects.
"""
