"""Choose between the two kinds of store. The etcd backend is imported only if it is chosen."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.control.cluster import raft_backend
from holdfast.control.cluster.marker import StoreMarker

if TYPE_CHECKING:
    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.cluster.etcd_backend import EtcdBackend
    from holdfast.control.cluster.joiner import JoinResult
    from holdfast.control.cluster.peers import Authenticate
    from holdfast.control.config import ControlConfig


async def join_if_needed(
    config: ControlConfig, randomness: Callable[[int], int]
) -> JoinResult | StoreMarker | None:
    """Call `join_if_needed` of the backend that `config.store` names."""
    if not config.store:
        return await raft_backend.join_if_needed(config, randomness)
    from holdfast.control.cluster import etcd_backend

    return await etcd_backend.join_if_needed(config, randomness)


def create(
    config: ControlConfig,
    joined: JoinResult | StoreMarker | None,
    ca: CertificateAuthority,
    new_cluster_id: str,
    randomness: Callable[[int], int],
    authenticate: Authenticate,
    clock: Callable[[], float] | None = None,
) -> EtcdBackend | raft_backend.RaftBackend:
    """Return the backend for the result of `join_if_needed`. The arguments are `RaftBackend`'s."""
    if isinstance(joined, StoreMarker):
        from holdfast.control.cluster import etcd_backend

        return etcd_backend.EtcdBackend(config, joined, ca, new_cluster_id)
    return raft_backend.RaftBackend(
        config, joined, ca, new_cluster_id, randomness, authenticate, clock
    )
