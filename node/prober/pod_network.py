"""Connects from a pod's own network to the `host` that one of its probes or hooks names.

NetworkPolicies admit a pod's node, and the node reaches what listens on its loopback address. A pod
must not borrow that position, so such a connection is the pod's own (promise I15). The name is
resolved on the node, as the kubelet does.
"""

from __future__ import annotations

import asyncio
import socket

from holdfast.runtime.interface import Runtime


async def connect(runtime: Runtime, sandbox_id: str, host: str, port: int) -> socket.socket:
    """Return a socket to the first address that accepts. Raises OSError, ContainerRuntimeError."""
    loop, errors = asyncio.get_running_loop(), []
    for family, _, _, _, address in await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        connection = await runtime.create_socket(sandbox_id, family)
        try:
            connection.setblocking(False)
            await loop.sock_connect(connection, address)
        except OSError as error:
            connection.close()
            errors.append(error)
        except BaseException:
            connection.close()
            raise
        else:
            return connection
    raise errors[0]
