"""What the node agent and the control node agree on about the kubelet's metrics endpoints.

Pure module: no I/O, clock or randomness.
"""

PORT = 10250
KUBELET = "/metrics"
CADVISOR = "/metrics/cadvisor"
RESOURCE = "/metrics/resource"
PATHS = (KUBELET, CADVISOR, RESOURCE)
CONNECTIONS_MAX = 32
"""The most connections that one node relays from its kubelet port at once."""
CHUNK_BYTES_MAX = 64 << 10
"""The most data in one message between a node and the leader."""
