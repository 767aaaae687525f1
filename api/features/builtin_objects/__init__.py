"""The names that clients and control nodes share to bring deleted built-in objects back.

Pure module: no I/O, clock or randomness.
"""

SERVICE = "holdfast.api.rpc.v1.BuiltinObjects"
STORAGE_GROUP = "storage.k8s.io"
