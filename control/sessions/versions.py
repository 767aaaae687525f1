"""Refuses the streams of a node's programs if their release is no longer supported.

The error is a Conflict, after which a program logs the message, goes on with what it has, and
tries again.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import release
from holdfast.api.errors import ApiError, Reason

if TYPE_CHECKING:
    from holdfast.control.cache import Cache


def require_supported(node: str, version: str) -> None:
    """Raise ApiError if the version that a node's agent reports is too old."""
    if obstacle := release.why_too_old(f'node "{node}"', version):
        raise ApiError(Reason.CONFLICT, obstacle)


def require_supported_node(cache: Cache, node: str) -> None:
    """Raise ApiError if the Node shows a version that is too old.

    Proxies and gateways report no version. They are installed with their node's agent.
    """
    if (entry := cache.get("nodes", "", node)) is not None:
        require_supported(node, entry.message.status.nodeInfo.kubeletVersion)
