"""Lets nodes save and restore volumes without the credentials or the keys of a repository.

For each task, the leader presents a restic repository that holds only what the task needs, under a
key of its own. `agents` and `transfers` run in the leader. The others block, and run in a child
process, where neither a large index nor bad input can stall the leader.
"""
