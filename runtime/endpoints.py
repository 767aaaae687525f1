"""Find the socket of a node's container runtime. The agent and the CLI use the same rules."""

from __future__ import annotations

from pathlib import Path

FLAGS = ("--runtime-endpoint", "--containerd")
"""The names of the flag that selects a runtime."""
SYSTEM_SOCKET = Path("/run/containerd/containerd.sock")
SYSTEM_ROOT = Path("/var/lib/containerd")
"""Where the runtime on `SYSTEM_SOCKET` keeps its images."""
PRIVATE_SOCKET = "containerd/containerd.sock"
"""The socket of the runtime that `holdfast up` starts, relative to the node's directory."""
LINK = "cri.sock"
"""A symbolic link in a node's directory, with which you select a runtime without a flag."""


def parse(endpoint: str) -> Path:
    """Return the socket of an endpoint, which is a path or unix://PATH. Raises ValueError."""
    path = endpoint.removeprefix("unix://")
    if not path or "://" in path:
        raise ValueError(f'"{endpoint}" must be the path of a Unix socket, or unix://PATH')
    return Path(path)


def of_node(directory: Path) -> Path:
    """Return the socket for the node with this data directory, if no flag names one."""
    if (directory / LINK).is_symlink():  # Its target is missing while the runtime is down.
        return directory / (directory / LINK).readlink()
    return directory / PRIVATE_SOCKET if (directory / PRIVATE_SOCKET).exists() else SYSTEM_SOCKET
