"""Works out who has which role where. There are no user objects, only the subjects of bindings.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import Reason, tolerating
from holdfast.api.identity import ADMINS
from holdfast.api.tls import certificates
from holdfast.api.users.bindings import ACCOUNT, SUBJECT_KINDS, USER, SubjectKey
from holdfast.control.access.rbac.defaults import BOOTSTRAPPING

if TYPE_CHECKING:
    from holdfast.api.certificates.v1.certificates_pb2 import CertificateSigningRequest
    from holdfast.api.core.v1.core_pb2 import ServiceAccount
    from holdfast.api.rbac.v1.rbac_pb2 import ClusterRoleBinding, RoleBinding
    from holdfast.api.selectors.searches import RowSearch

GRANTS_MAX = 20
"""The most roles that are sent for one subject."""
_CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"


@dataclass(slots=True)
class _Access:
    grants: list[dict[str, Any]] = field(default_factory=list)
    issued: list[tuple[int, float]] = field(default_factory=list)
    """For each known certificate, when it was issued in milliseconds, and its expiry in seconds."""
    is_built_in: bool = True
    """Whether everything that mentions the subject came with the cluster."""


class SubjectDirectory:
    """Collects the subjects that some objects mention."""

    def __init__(self) -> None:
        self._subjects: defaultdict[SubjectKey, _Access] = defaultdict(_Access)

    def add_binding(self, binding: RoleBinding | ClusterRoleBinding) -> None:
        """Give each subject of a binding its role."""
        metadata = binding.metadata
        keys = {SubjectKey.of(subject, metadata.namespace) for subject in binding.subjects}
        for key in keys:
            # People also add their own subjects to the default bindings.
            is_built_in = BOOTSTRAPPING in metadata.labels and (
                key.namespace == "kube-system" or key.name.startswith(("system:", "holdfast:"))
            )
            grant = {
                "role": binding.roleRef.name,
                "namespace": metadata.namespace,
                "binding": metadata.name,
                "isShared": len(keys) > 1,
                "isBuiltIn": is_built_in,
            }
            self._subjects[key].grants.append(grant)
            self._subjects[key].is_built_in &= is_built_in and key.name != ADMINS

    def add_account(self, account: ServiceAccount) -> None:
        """Add a service account, which may have no role."""
        metadata = account.metadata
        access = self._subjects[SubjectKey(ACCOUNT, metadata.namespace, metadata.name)]
        access.is_built_in &= metadata.name == "default"

    def add_request(self, request: CertificateSigningRequest) -> None:
        """Add the user of a client certificate, if the request has received one."""
        if request.spec.signerName != _CLIENT_SIGNER or not request.status.certificate:
            return
        with tolerating(Reason.BAD_REQUEST):
            certificate = certificates.from_pem(request.status.certificate)
            access = self._subjects[SubjectKey(USER, "", certificate.identity.name)]
            access.issued.append((certificate.issued_at_ms, certificate.not_after))
            access.is_built_in = False

    def matching(self, search: RowSearch, *, built_in: bool) -> list[SubjectKey]:
        """Return the subjects whose row matches, with people first."""
        keys = (
            key
            for key, access in self._subjects.items()
            if built_in or not access.is_built_in
            if search.matches(_texts(key, access))
        )
        return sorted(keys, key=lambda key: (SUBJECT_KINDS.index(key.kind), key.name, key))

    def row(self, key: SubjectKey, *, is_missing: bool, revoked_at_ms: int) -> dict[str, Any]:
        """Return a subject as the page expects it.

        `is_missing` says that its service account does not exist. Its certificates up to
        `revoked_at_ms` are revoked, or none for 0.
        """
        access = self._subjects[key]
        expiries = (
            expiry for issued_at_ms, expiry in access.issued if issued_at_ms > revoked_at_ms
        )
        return {
            **key._asdict(),
            "user": key.user,
            "isMissing": is_missing,
            "revokedTime": revoked_at_ms / 1000,
            "certificateExpiry": max(expiries, default=0),
            "grants": access.grants[:GRANTS_MAX],
            "grantCount": len(access.grants),
        }


def _texts(key: SubjectKey, access: _Access) -> Iterator[str]:
    """Yield what the page shows of a subject."""
    yield key.name
    yield f"service account in {key.namespace}" if key.kind == ACCOUNT else key.kind
    for grant in access.grants:
        yield f"{grant['role']} in {grant['namespace'] or 'the whole cluster'}"
