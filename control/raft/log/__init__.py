"""The Raft log of one member.

`buffer` holds what the disk does not have yet. `log` reads it together with the storage, and knows
how far the log is committed and applied.
"""
