"""Make gRPC calls with timeouts on the Unix sockets of CSI drivers and registrars."""

from __future__ import annotations

import socket
import struct
from pathlib import Path
from typing import Any

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.csi.v1 import registration_pb2 as registration
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.node.csi import layout

CALL_S = 110.0
"""The timeout of a call. It is shorter than the control plane's timeout for a forwarded call."""
QUERY_S = 10.0
"""The timeout of quick calls, such as those for a driver's identity and capabilities."""
# By method name: the gRPC path, the name of the response type, and the module that defines it.
_METHODS = {
    method.name: (f"/{service.full_name}/{method.name}", method.output_type.name, module)
    for module in (csi, registration)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}


class CsiRpcError(Exception):
    """A CSI call failed. `code` is the gRPC status code."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code

    @property
    def unimplemented(self) -> bool:
        """Whether the driver does not implement the method."""
        return self.code == StatusCode.UNIMPLEMENTED.value


def is_known_method(method: str) -> bool:
    """Return whether this is a method of CSI or of plugin registration."""
    return method in _METHODS


class CsiClient:
    """A connection to the socket of a driver or a registrar."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._channel = GrpcChannel(f"unix:{path}")

    async def call(self, method: str, request: Any, limit_s: float = CALL_S) -> Any:
        """Call a method with a message or its bytes, and return the response.

        Raises CsiRpcError.
        """
        path, response_type_name, module = _METHODS[method]
        data = request if isinstance(request, bytes) else request.SerializeToString()
        rpc = self._channel.unary_unary(path)
        try:
            response = await rpc(data, timeout=limit_s)
        except RpcError as error:
            code, details = error.code(), error.details() or error.code().name
            raise CsiRpcError(code.value, details) from None
        return getattr(module, response_type_name).FromString(response)

    async def close(self) -> None:
        """Close the connection and cancel the calls in progress."""
        await self._channel.close()


def kubelet_root_of_peer(path: Path, data: Path) -> Path:
    """Return the path under which the process that listens on `path` sees the kubelet directory.

    The kubelet directory is this node's equivalent of /var/lib/kubelet, below the agent's directory
    `data`. A driver in a pod has it mounted at /var/lib/kubelet. Raises OSError.
    """
    own_root = layout.kubelet_dir(data)
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(QUERY_S)
        probe.connect(str(path))
        credentials = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
    pid = struct.unpack("3i", credentials)[0]
    own_stat = (own_root / "pods").stat()
    for candidate_root in (own_root, Path(layout.KUBELET)):
        try:
            peer_stat = Path(f"/proc/{pid}/root{candidate_root}/pods").stat()
        except OSError:
            continue
        if (peer_stat.st_dev, peer_stat.st_ino) == (own_stat.st_dev, own_stat.st_ino):
            return candidate_root
    return own_root
