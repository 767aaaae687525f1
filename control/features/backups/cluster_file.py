"""Encodes the file of `holdfast backup save`: the stored objects at one revision, and the CA.

Objects are read in pages that each take a few milliseconds of the event loop; the file is never
held in memory.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

from holdfast.api import build_info
from holdfast.api.backup.format import BackupEncoder
from holdfast.api.backup.v1 import backup_pb2
from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.ca import CertificateAuthority
from holdfast.control.cache import Cache
from holdfast.control.store import formats
from holdfast.control.store.backup.export import read_chunks
from holdfast.control.store.commands import StoreRow
from holdfast.control.store.engine import Engine

FILE_NAME = "cluster.backup"
"""The file's name in a restic repository."""


class ClusterFile:
    """The file of one cluster. `engine` returns values as they are stored, that is, encrypted."""

    def __init__(
        self, engine: Engine, cache: Cache, ca: CertificateAuthority, clock: Callable[[], float]
    ) -> None:
        self._engine = engine
        self._cache = cache
        self._ca = ca
        self._clock = clock

    async def chunks(self, *, with_key: bool = True) -> AsyncGenerator[bytes, None]:
        """Yield the file as of the current revision. Raises ApiError or StoreError."""
        engine = self._engine
        # Nothing yields to the event loop between these reads, so they are of one revision.
        revision, objects = engine.revision, engine.status().objects
        resources, encoder = self._cache.resources(), BackupEncoder(formats.current(engine.row))
        yield encoder.begin(self._header(revision, self._ca.keyring_pem if with_key else b""))
        async with aclosing(
            read_chunks(engine, revision, resources, self._cache.largest_bytes)
        ) as chunks:
            async for resource, rows in chunks:
                for piece in encoder.objects(resource, list(map(_object, rows))):
                    yield piece
        if encoder.count != objects:
            # Fail rather than deliver an incomplete backup.
            message = f"the backup found {encoder.count} objects of {objects}: try again"
            raise ApiError(Reason.INTERNAL, message)
        yield encoder.end()

    def _header(self, revision: int, key_pem: bytes) -> backup_pb2.Header:
        ca = self._ca
        return backup_pb2.Header(
            cluster_id=self._engine.status().cluster_id,
            revision=revision,
            created_at_ms=int(self._clock() * 1000),
            version=build_info.version(),
            authority=backup_pb2.Authority(certificate_pem=ca.trust.encode(), key_pem=key_pem),
        )


def _object(row: StoreRow) -> backup_pb2.Object:
    _, namespace, name = row.key
    return backup_pb2.Object(
        namespace=namespace,
        name=name,
        revision=row.revision,
        created=row.created,
        value=row.value,
    )
