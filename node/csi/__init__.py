"""The node side of CSI: discover drivers and mount their volumes into pods.

`registry` finds drivers by their sockets, and `csinode` publishes them in the CSINode object.
`publisher` stages, mounts and unmounts volumes, tracks them on disk with `records`, and waits for
VolumeAttachments. `controller_proxy` forwards the control plane's calls to a
driver. `layout` defines the paths, and `sockets` makes the gRPC calls.
"""
