"""Lists the cluster's certificates, keys and rotations, for the API and the health rule."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.features.rotation.rotations import (
    COMMANDS,
    RotatedKey,
    RotationPhase,
    RotationWaitReason,
)
from holdfast.api.identity import ADMINS
from holdfast.api.rpc.v1.rotation_pb2 import (
    ClusterCredential,
    KeyRotation,
    ListCredentialsReply,
    RotationWait,
)
from holdfast.api.tls import certificates, expiry
from holdfast.api.tls.certificates import Certificate
from holdfast.control.features.rotation import phases
from holdfast.control.store.encryption.cipher import KEYS

if TYPE_CHECKING:
    from holdfast.control.cluster.manager import ControlManager

CA_WARNING_S = 365 * 86400


class CredentialInventory:
    """What one control node knows of the credentials. Only the leader knows the `waits`."""

    def __init__(self, manager: ControlManager) -> None:
        self._manager = manager
        self._etcd = {} if manager.peers else _etcd_certificates(manager.config.store)
        self.waits: dict[str, list[RotationWait]] = {}
        """By key, what its rotation waited for in the last round."""

    def read(self) -> ListCredentialsReply:
        """Return the credentials and the rotations."""
        manager = self._manager
        reply = ListCredentialsReply(credentials=self._authorities())
        token_keys = [key["kid"] for key in manager.account_tokens.keys()]  # noqa: SIM118
        numbers = sorted((int(row.key.name) for row in manager.engine.rows(KEYS)), reverse=True)
        for kind, names in ((RotatedKey.TOKENS, token_keys), (RotatedKey.ENCRYPTION, numbers)):
            for position, name in enumerate(names):
                state = "Old" if position else "InUse"
                reply.credentials.add(
                    kind=kind, name=str(name), state=state, renewal=COMMANDS[kind]
                )
        for user in sorted(manager.user_certificates(), key=lambda user: user.identity.name):
            renewal = _RENEW if ADMINS in user.identity.groups else _REQUEST
            reply.credentials.append(self._describe("user", user.identity.name, user, renewal))
        for path, certificate in self._etcd.items():
            reply.credentials.append(self._describe("etcd", path, certificate, _REPLACE))
        for rotation in phases.stored(manager.cache):
            rotation.waits.extend(self.waits.get(rotation.key, ()))
            reply.rotations.append(rotation)
        if len(numbers) > 1:
            reply.rotations.append(encryption_rotation())
        return reply

    def _authorities(self) -> Iterator[ClusterCredential]:
        trust, now = self._manager.ca.trust, self._manager.clock()
        rotation = phases.in_progress(self._manager.cache).get(RotatedKey.CA)
        other = "Old" if rotation and rotation.phase == RotationPhase.SWITCHING else "New"
        for ca, state in zip(trust.certificates, ("InUse", other), strict=False):
            yield ClusterCredential(
                kind=RotatedKey.CA,
                name=ca.fingerprint()[:16],
                state=state,
                expires_at_s=int(ca.not_after),
                expires_soon=ca.not_after - now < CA_WARNING_S,
                renewal=COMMANDS[RotatedKey.CA],
            )

    def _describe(
        self, kind: str, name: str, certificate: Certificate, renewal: str
    ) -> ClusterCredential:
        start, end = certificate.not_before, certificate.not_after
        return ClusterCredential(
            kind=kind,
            name=name,
            state="InUse",
            expires_at_s=int(end),
            expires_soon=expiry.is_near(start, end, self._manager.clock()),
            renewal=renewal,
        )


_RENEW = "holdfast certificate renew"
_REQUEST = "submit a new CertificateSigningRequest"
_REPLACE = "replace the file, and restart the control nodes"


def encryption_rotation() -> KeyRotation:
    """Return the state of the encryption key's rotation while an old key is left."""
    message = "the old key is deleted once no object or retained revision needs it"
    wait = RotationWait(reason=RotationWaitReason.ENCRYPTION, message=message)
    return KeyRotation(key=RotatedKey.ENCRYPTION, phase=RotationPhase.REENCRYPTING, waits=[wait])


def _etcd_certificates(store: str) -> dict[str, Certificate]:
    """Return the certificates with which this process has connected to etcd, by their files."""
    from holdfast.control.store.etcd.target import parse

    target, found = parse(store), {}
    for path in filter(None, (target.ca, target.cert)):
        with contextlib.suppress(ApiError, OSError):
            found[str(path)] = certificates.from_pem(path.read_bytes())
    return found
