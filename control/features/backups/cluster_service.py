"""The Cluster.Backup method, which streams a backup file while the cluster keeps running.

The backup holds all objects at one revision, chosen when the call begins, and so covers every write
acknowledged before. It includes the cluster CA and its key, without which a restored cluster could
admit no node, so only administrators may call it.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import aclosing, contextmanager
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.backups import BACKUPS
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import cluster_pb2
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access import authorize
from holdfast.control.access.ca import CertificateAuthority
from holdfast.control.cache import Cache
from holdfast.control.features.backups.cluster_file import ClusterFile
from holdfast.control.rpc.cluster import NAME
from holdfast.control.rpc.interceptors import Authenticate, streaming_handler
from holdfast.control.store.engine import Engine

CONCURRENT_MAX = 2
"""The limit of concurrent backups on one control node."""


class BackupService:
    """Implements the Backup method of holdfast.api.rpc.v1.Cluster."""

    def __init__(
        self,
        engine: Engine,
        cache: Cache,
        ca: CertificateAuthority,
        authenticate: Authenticate,
        clock: Callable[[], float],
    ) -> None:
        """`clock` returns Unix seconds."""
        self._engine = engine
        self._file = ClusterFile(engine, cache, ca, clock)
        self._ca = ca
        self._authenticate = authenticate
        self._running = 0

    def handler(self) -> ServiceHandler:
        """Return the handler to register next to that of the service's other methods."""
        request = cluster_pb2.BackupRequest
        method = streaming_handler("Cluster/Backup", self._authenticate, request, self.backup)
        return ServiceHandler(NAME, {"Backup": method})

    async def backup(
        self,
        request: cluster_pb2.BackupRequest,
        identity: Identity,
        _reauthenticate: Callable[[], Awaitable[Any]],
    ) -> AsyncIterator[bytes]:
        """Yield the serialized chunks of a backup. Raises ApiError or StoreError.

        With `request.key_apart`, the CA's private key is sent in a reply of its own, and is left
        out of the backup file.
        """
        # Without a view, RBAC does not apply: a role that grants Backups must not grant the CA key.
        authorize(identity, "create", BACKUPS)
        with self._limit_concurrency():
            await self._engine.barrier()
            if request.key_apart:
                yield cluster_pb2.BackupReply(key_pem=self._ca.keyring_pem).SerializeToString()
            async with aclosing(self._file.chunks(with_key=not request.key_apart)) as pieces:
                async for data in pieces:
                    yield cluster_pb2.BackupReply(data=data).SerializeToString()

    @contextmanager
    def _limit_concurrency(self) -> Iterator[None]:
        if self._running >= CONCURRENT_MAX:
            message = f"{CONCURRENT_MAX} backups are under way: wait until one has ended"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message)
        self._running += 1
        try:
            yield
        finally:
            self._running -= 1
