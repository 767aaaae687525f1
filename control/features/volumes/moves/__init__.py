"""Carries out VolumeMoves in the leader.

`controller` decides each step and records it in the status, and `dispatcher` performs the step that
the status names. A new leader therefore continues from the store.

The leader relays rsync between two ticket streams. To change a claim's class, `rebinding` gives it
another volume in one commit.
"""
