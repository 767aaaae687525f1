"""The gateway's files in a node's directory, through which the gateway is started and retired.

When a gateway is needed, the node agent writes its credentials. The supervisor (`holdfast up`, or a
systemd path unit) starts `holdfast gateway` whenever `CERTIFICATE` exists. When the gateway is no
longer needed, it stops HAProxy and deletes `DATA_PLANE`, and only then deletes its credentials and
exits. A gateway that is interrupted in between is therefore started again, and finishes.

All paths are relative to the node's directory.
"""

from __future__ import annotations

from pathlib import Path

CREDENTIALS = "gateway/credentials"
"""The gateway's certificate and key, in the format of `api.tls.credentials`."""
CERTIFICATE = f"{CREDENTIALS}/tls.crt"
WITHDRAWN = f"{CREDENTIALS}/withdrawn"
"""The node agent creates this file when the Node has lost the gateway label.

It reaches a gateway that the leader cannot notify, because its certificate has expired.
"""
DATA_PLANE = "gateway/haproxy"
"""HAProxy's sockets and configuration, and the saved routing table with its TLS keys."""
METRICS_SOCKET = "gateway/metrics.sock"
"""The socket on which the gateway's agent serves its own metrics to the node agent."""


def is_in_use(node_directory: Path) -> bool:
    """Return whether the node has a gateway's credentials or a data plane."""
    return any((node_directory / path).exists() for path in (CREDENTIALS, DATA_PLANE))
