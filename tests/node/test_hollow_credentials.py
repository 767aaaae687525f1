"""Test how a hollow node saves its credentials, which it does in threads."""

import asyncio
from random import Random

from holdfast.api.client import Client
from holdfast.api.tls import credentials
from holdfast.control.access.ca import open_ca
from holdfast.node.main import _HollowIdentity


async def test_concurrent_saves_leave_the_latest_credentials(tmp_path):
    """The control nodes of a new cluster join in quick succession, and each causes a save."""
    endpoint = open_ca(tmp_path / "ca", lambda: 1_800_000_000.0, Random(1)).admin(["127.0.0.1:1"])
    directory = tmp_path / "node"
    async with Client.connect(endpoint) as client:
        identity = _HollowIdentity(endpoint, client)
        for first in range(0, 24, 8):
            addresses = [(f"127.0.0.1:{port}",) for port in range(first + 2, first + 10)]
            await asyncio.gather(
                *(identity.save_endpoints(directory, one, "") for one in addresses)
            )
            assert credentials.load(directory).addresses == addresses[-1]
