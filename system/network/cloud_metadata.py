"""Ask a cloud's metadata service for the public address that it maps to this machine (1:1 NAT).

A service is asked only if the firmware's DMI table says that the machine runs on that cloud.
Anywhere else, any neighbour could answer at the link-local address.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import h11

from holdfast.system.http.connection import HttpConnection, HttpRequest
from holdfast.system.process import concurrency

DMI_VARIABLE = "HOLDFAST_DMI_DIR"
"""Names another directory to read instead of /sys/class/dmi/id."""
SERVER = ("169.254.169.254", 80)
TIMEOUT_S = 2.0
BODY_BYTES_MAX = 256 << 10

_Fetch = Callable[[str, str, dict[str, str]], Awaitable[str]]
"""Takes a method, a path and headers, and returns the body, or "" for the status 404."""


async def _ask_ec2(fetch: _Fetch) -> str:
    token = await fetch("PUT", "/latest/api/token", {"X-aws-ec2-metadata-token-ttl-seconds": "60"})
    return await fetch("GET", "/latest/meta-data/public-ipv4", {"X-aws-ec2-metadata-token": token})


async def _ask_gce(fetch: _Fetch) -> str:
    path = "/computeMetadata/v1/instance/network-interfaces/0/access-configs/0/external-ip"
    return await fetch("GET", path, {"Metadata-Flavor": "Google"})


async def _ask_azure(fetch: _Fetch) -> str:
    # The instance's own metadata omits addresses of the Standard SKU.
    body = await fetch("GET", "/metadata/loadbalancer?api-version=2020-10-01", {"Metadata": "true"})
    mappings = json.loads(body)["loadbalancer"]["publicIpAddresses"] if body else ()
    addresses = (str(mapping["frontendIpAddress"]) for mapping in mappings)
    return next((address for address in addresses if ":" not in address), "")


_CLOUDS = (
    ("sys_vendor", "Amazon EC2", _ask_ec2),
    ("bios_version", ".amazon", _ask_ec2),  # The instance types that run on Xen.
    ("product_name", "Google Compute Engine", _ask_gce),
    ("chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77", _ask_azure),
)
"""A DMI field, how its value ends on a cloud, and how to ask that cloud."""


async def mapped_address(server: tuple[str, int] = SERVER) -> str:
    """Return the service's unchecked answer, or "" if there is no such address or no known cloud.

    Raises OSError if the service fails.
    """
    ask = next((ask for field, end, ask in _CLOUDS if _dmi_field(field).endswith(end)), None)
    if ask is None:
        return ""
    try:
        async with concurrency.timeout(TIMEOUT_S):
            return await ask(partial(_fetch, server))
    except (OSError, ValueError, LookupError, TypeError, h11.ProtocolError) as error:
        raise OSError(f"the cloud's metadata service failed: {error!r:.200}") from None


def _dmi_field(name: str) -> str:
    with contextlib.suppress(OSError, ValueError):
        return Path(os.environ.get(DMI_VARIABLE, "/sys/class/dmi/id"), name).read_text().strip()
    return ""


async def _fetch(server: tuple[str, int], method: str, path: str, headers: dict[str, str]) -> str:
    request = HttpRequest(
        method, path, [("Host", server[0]), ("Content-Length", "0"), *headers.items()]
    )
    request.head()  # Reject an invalid token before connecting.
    with contextlib.closing(HttpConnection(*await asyncio.open_connection(*server))) as connection:
        status = (await connection.send(request)).status_code
        if status == 404:
            return ""
        if status != 200:
            raise OSError(f"{method} {path} returned the status {status}")
        return (await connection.read_up_to(BODY_BYTES_MAX)).decode().strip()
