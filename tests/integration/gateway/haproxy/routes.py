"""Hosts, listeners and mirrors that several tests of HAProxy configure."""

from __future__ import annotations

import os
from typing import Any

from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.gateway.haproxy.directory import send_command
from tests.integration.gateway.haproxy.harness import reference

LISTENERS = ["http/all", "ingress-tls/all"]


def mirror(service: str, fraction: float = 1, protocol: str = "HTTP1") -> dict[str, Any]:
    return {"backend": reference(service, protocol), "fraction": fraction}


async def admin(site, command):
    return await send_command(
        max(site.directory.glob("admin*.sock"), key=os.path.getmtime), command
    )


def tls_host(hostname: str, *certificates: Any, **fields: Any) -> RoutingItem:
    value = {"frontend": "https", "hostname": hostname, "certificates": certificates, **fields}
    return RoutingItem(key=f"tls/{hostname}", tls_host=value)
