"""The node on which the tests of container specs place their pods."""

from __future__ import annotations

from pathlib import Path

from holdfast.node.specs.builder import NodeContext
from holdfast.node.specs.pod_dns import ClusterDns
from holdfast.runtime.interface import DnsConfig

HOST_DNS = DnsConfig(("192.0.2.53",), ("example.com",), ("timeout:1",))
PLACE = NodeContext(
    "node-1", "192.0.2.1", Path("/data"), "/holdfast/n", 1 << 30, ClusterDns(host=HOST_DNS)
)
"""The context of the node for which the specs are built."""
