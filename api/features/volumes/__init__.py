"""The kind VolumeMove, the objects of volume snapshots, and the forecast of free space."""
