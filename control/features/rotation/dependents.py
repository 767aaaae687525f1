"""Finds the objects that would stop working without an old key, and words the wait for them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from holdfast.api.features.rotation import rotations
from holdfast.api.features.rotation.rotations import RotationWaitReason
from holdfast.api.identity import AUTHENTICATED, for_service_account
from holdfast.api.objects import rbac_subjects
from holdfast.api.objects.pods.defaults import SERVICE_ACCOUNT
from holdfast.api.objects.readiness import pod_finished
from holdfast.api.objects.rules.configs import SERVICE_ACCOUNT_TOKEN
from holdfast.api.objects.storage import tokens
from holdfast.api.rpc.v1.rotation_pb2 import RotationWait
from holdfast.api.tls import token_lifetimes
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod, Secret
    from holdfast.api.rbac.v1.rbac_pb2 import ClusterRoleBinding, RoleBinding

NAMES_SHOWN_MAX = 5
_ROLES_OF_EVERYONE = (
    "system:basic-user",
    "system:discovery",
    "system:public-info-viewer",
    "system:service-account-issuer-discovery",
)
_WAITS = {
    RotationWaitReason.CONTROL_NODES: (
        "these control nodes have not confirmed the change",
        "start those that are down, or remove them with `holdfast member remove`",
    ),
    RotationWaitReason.NODES: (
        "these nodes have not replaced their credentials",
        "start those that are down, and delete nodes that are gone",
    ),
    RotationWaitReason.PODS: (
        "these pods may call the API, and may have read their credentials only when they started",
        "replace them, for example with `holdfast rollout restart`",
    ),
    RotationWaitReason.USERS: (
        "these users have used only certificates of the old CA",
        "have each of them run `holdfast certificate renew`",
    ),
    RotationWaitReason.SECRETS: (
        "these Secrets hold tokens of the old key",
        "give their users the token of a new Secret, and delete the old one",
    ),
    RotationWaitReason.CLIENTS: (
        "the certificates in these Secrets come from the issuer cluster-ca, whose root changes too",
        "have their clients trust both roots in the Secret's ca.crt",
    ),
    RotationWaitReason.FEDERATION: (
        "these members of the federation have not learned of the change",
        "bring back those that are silent",
    ),
}


def wait_for(key: str, reason: RotationWaitReason, names: Iterable[str]) -> list[RotationWait]:
    """Return the wait of a key's rotation for the named things, or none if there are none."""
    if not (listed := sorted(names)):
        return []
    message, step = _WAITS[reason]
    if reason in rotations.SKIPPABLE[key]:
        way = "then go on" if reason is RotationWaitReason.CLIENTS else "or leave them behind"
        step += f"; {way} with `{rotations.COMMANDS[key]} --skip {reason}`"
    message += f": {phrases.join_first(listed, NAMES_SHOWN_MAX)}"
    return [RotationWait(reason=reason, message=message, step=step)]


def subjects_of(binding: RoleBinding | ClusterRoleBinding) -> list[str]:
    """Return the users and groups to which a binding gives more than everybody has by default."""
    if binding.roleRef.name in _ROLES_OF_EVERYONE:
        return []
    return [key.split("/", 2)[2] for key in rbac_subjects.binding_keys(binding)]


def may_call_api(pod: Pod, subjects: Collection[str]) -> bool:
    """Return whether a running pod has a token whose account is among the bindings' subjects."""
    spec = pod.spec
    account = for_service_account(
        pod.metadata.namespace, spec.serviceAccountName or SERVICE_ACCOUNT
    )
    has_token = tokens.are_wanted(spec) or any(
        source.HasField("serviceAccountToken")
        for volume in spec.volumes
        for source in volume.volumeSource.projected.sources
    )
    has_role = any(name in subjects for name in (account.name, *account.groups, AUTHENTICATED))
    return has_token and has_role and bool(spec.nodeName) and not pod_finished(pod)


def has_other_token(secret: Secret, key_id: str) -> bool:
    """Return whether a service account's Secret has a token of another key than this one."""
    token = secret.data.get("token", b"") if secret.type == SERVICE_ACCOUNT_TOKEN else b""
    return token_lifetimes.unverified_key_id(token.decode(errors="replace")) not in ("", key_id)
