"""Works out who has which role where. There are no user objects, only the subjects of bindings.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import defaultdict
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

GRANTS_MAX = 20
"""The most roles that are sent for one subject."""
_CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"


@dataclass(slots=True)
class _Access:
    grants: list[dict[str, Any]] = field(default_factory=list)
    has_account: bool = False
    certificate_expiry: float = 0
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
        access.has_account = True
        access.is_built_in &= metadata.name == "default"

    def add_request(self, request: CertificateSigningRequest) -> None:
        """Add the user of a client certificate, if the request has received one."""
        if request.spec.signerName != _CLIENT_SIGNER or not request.status.certificate:
            return
        with tolerating(Reason.BAD_REQUEST):
            certificate = certificates.from_pem(request.status.certificate)
            access = self._subjects[SubjectKey(USER, "", certificate.identity.name)]
            access.certificate_expiry = max(access.certificate_expiry, certificate.not_after)
            access.is_built_in = False

    def matching(self, search: str, *, built_in: bool) -> list[SubjectKey]:
        """Return the subjects whose name or role contains a lowercase text, with people first."""
        keys = (
            key
            for key, access in self._subjects.items()
            if built_in or not access.is_built_in
            if search in key.name.lower() or any(search in item["role"] for item in access.grants)
        )
        return sorted(keys, key=lambda key: (SUBJECT_KINDS.index(key.kind), key.name, key))

    def row(self, key: SubjectKey, accounts_of: str | None) -> dict[str, Any]:
        """Return a subject as the page expects it.

        `accounts_of` is the namespace whose service accounts were all added: "" for every
        namespace, and None for none.
        """
        access = self._subjects[key]
        is_checked = key.kind == ACCOUNT and accounts_of in ("", key.namespace)
        return {
            **key._asdict(),
            "user": key.user,
            "isMissing": is_checked and not access.has_account,
            "certificateExpiry": access.certificate_expiry,
            "grants": access.grants[:GRANTS_MAX],
            "grantCount": len(access.grants),
        }
