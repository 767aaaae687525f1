"""The Rotation service. It only records a request, which `driver` then carries out."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import structlog
from google.protobuf.message import Message

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.rotation import rotations
from holdfast.api.features.rotation.rotations import RotatedKey
from holdfast.api.identity import MEMBERS, Identity
from holdfast.api.rpc.v1 import rotation_pb2 as wire
from holdfast.api.tls import keys
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access import authorize
from holdfast.control.access.ca import save_ca
from holdfast.control.features.rotation import phases
from holdfast.control.features.rotation.inventory import CredentialInventory, encryption_rotation
from holdfast.control.rpc.access import CERTIFICATES
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.control.store.commands import ABSENT, Commit, StoreWrite

if TYPE_CHECKING:
    from holdfast.control.cluster.manager import ControlManager, RpcGuards

log = structlog.get_logger()


class RotationService:
    """Implements holdfast.api.rpc.v1.Rotation. No role grants it, so RBAC is not consulted."""

    def __init__(self, manager: ControlManager, inventory: CredentialInventory) -> None:
        self._manager = manager
        self._inventory = inventory
        self._saved = (b"", b"")
        self._saving = asyncio.Lock()

    def handler(self, guards: RpcGuards) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        require = guards.require
        methods: tuple[tuple[str, type[Message], Callable[..., Awaitable[Message]]], ...] = (
            ("ListCredentials", wire.ListCredentialsRequest, leader_only(require, self._list)),
            ("Rotate", wire.RotateRequest, leader_only(require, self._rotate)),
            ("GetTrustBundle", wire.TrustBundleRequest, leader_only(require, self._trust_bundle)),
            ("SyncAuthority", wire.SyncAuthorityRequest, self._sync),
        )
        handlers = {
            name: unary(f"Rotation/{name}", guards.authenticate, request, method)
            for name, request, method in methods
        }
        return ServiceHandler(rotations.SERVICE, handlers)

    async def _list(self, _request: object, identity: Identity) -> wire.ListCredentialsReply:
        authorize(identity, "list", CERTIFICATES)
        return self._inventory.read()

    async def _trust_bundle(self, _request: object, _identity: Identity) -> wire.TrustBundleReply:
        return wire.TrustBundleReply(ca_pem=self._manager.ca.pem)

    async def _rotate(self, request: wire.RotateRequest, identity: Identity) -> wire.KeyRotation:
        authorize(identity, "update", CERTIFICATES)
        phases.validate(request)
        manager = self._manager
        if request.key == RotatedKey.ENCRYPTION:
            await manager.encryption.rotate()
            return encryption_rotation()
        key = phases.row_key(request.key)
        row, current = manager.engine.row(key), phases.in_progress(manager.cache).get(request.key)
        rotation = phases.requested(current, request, manager.clock())
        if rotation != current:
            write = StoreWrite(key, rotation.SerializeToString(), row.revision if row else ABSENT)
            if (await manager.engine.commit(Commit(b"", (write,)))).outcomes[0].rejection:
                raise ApiError(Reason.UNAVAILABLE, "the rotation has just changed: try again")
            log.warning("rotation requested", key=request.key, by=identity.name)
        return rotation

    async def _sync(
        self, request: wire.SyncAuthorityRequest, identity: Identity
    ) -> wire.SyncAuthorityReply:
        manager, ca = self._manager, self._manager.ca
        if MEMBERS not in identity.groups or identity.impersonator:
            raise ApiError(Reason.FORBIDDEN, f'"{identity.name}" is not a control node')
        if request.member != manager.group.member:
            raise ApiError(Reason.CONFLICT, f"this is not member {request.member:x}")
        if request.key_pem:
            ca.add_keys(keys.to_pem(keys.from_pem(request.key_pem, "key_pem")))
        async with self._saving:
            trust = ca.trust
            if (files := (trust.encode(), ca.keyring_pem)) != self._saved:
                await asyncio.to_thread(save_ca, manager.config.data_dir, *files)
                self._saved = files
        issuer = trust.issuer.x509.subject
        users = {
            user.identity.name: user.x509.issuer == issuer for user in manager.user_certificates()
        }
        return wire.SyncAuthorityReply(generation=trust.generation, users=users)
