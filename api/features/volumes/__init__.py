"""The kind VolumeMove, and the objects of volume snapshots."""
