"""The leader's work on the data of built-in volumes: snapshots, clones and moves.

The leader sends a VolumeTask with a ticket (`control.sessions.volume_tasks`), and `node.volumedata`
carries it out. A node builds new data beside the volume, flushes it and renames it into place. It
can pause a volume's pods with the cgroup freezer, and a guard process resumes them if the agent
dies. Idle pods mount replicated volumes for moves, backups and restores.

The controllers in `snapshots` bind snapshots and call CSI drivers. `local_driver` turns the calls
for the built-in class into VolumeTasks.
"""
