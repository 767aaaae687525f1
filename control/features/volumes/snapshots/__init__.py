"""The controllers of the VolumeSnapshot API, and of copies of built-in volumes.

- `binder` does the work of Kubernetes' snapshot-controller: it gives each VolumeSnapshot a content.
- `snapshotter` does that of the csi-snapshotter sidecar: it has drivers take and delete snapshots.
- `populator` fills built-in volumes from snapshots and from other claims.

The built-in class is called like a CSI driver, which `control.features.volumes.local_driver`
implements.

Pure package: no I/O, clock or randomness.
"""
