"""Protects the Secrets that cannot be made again: repositories' passwords and standbys' objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups, standbys
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace, Secret

_PASSWORD = "password"  # noqa: S105


def register(admission: AdmissionRegistry) -> None:
    """Add the plugins for Secrets and for the namespaces that hold them."""
    secrets = AdmissionPlugin(check_delete=_protect_secret, validate=_keep_password)
    admission.add_plugin(["secrets"], secrets)
    admission.add_plugin(["namespaces"], AdmissionPlugin(check_delete=_protect_namespace))


def _password_obstacle(context: RequestContext, namespace: str, name: str = "") -> str:
    """Return why a Secret, or without a name any Secret of the namespace, must stay, or ""."""
    for entry in context.view.list(backups.REPOSITORIES):
        secret, repository = entry.message.spec.secretRef, entry.key.name
        is_meant = secret.namespace == namespace and name in ("", secret.name)
        if is_meant and context.view.get("secrets", namespace, secret.name):
            return (
                f"the Secret {namespace}/{secret.name} holds the password of the backup repository"
                f' "{repository}", without which no backup can be restored: to give it up, run'
                f" `holdfast backup repository remove {repository}` first"
            )
    return ""


def _stash_obstacle(secret: Secret, context: RequestContext) -> str:
    is_stash = secret.type == standbys.STASH_TYPE and secret.metadata.namespace == "kube-system"
    if not is_stash or context.caller.is_controller:
        return ""
    for owner in secret.metadata.ownerReferences:
        standby = context.view.get(standbys.RESOURCE, "", owner.name)
        if standby is not None and standby.message.metadata.uid == owner.uid:
            return (
                f'the standby "{owner.name}" needs the Secret {secret.metadata.name} for its'
                f" promotion: to give it up, run `holdfast standby stop {owner.name}`"
            )
    return ""


def _protect_secret(old: Secret, context: RequestContext) -> None:
    meta = old.metadata
    obstacle = _password_obstacle(context, meta.namespace, meta.name)
    if obstacle := obstacle or _stash_obstacle(old, context):
        raise ApiError(Reason.FORBIDDEN, obstacle, "secrets", meta.name)


def _keep_password(new: Secret, old: Secret | None, context: RequestContext) -> None:
    if old is not None and old.data.get(_PASSWORD) and not new.data.get(_PASSWORD):
        _protect_secret(old, context)


def _protect_namespace(old: Namespace, context: RequestContext) -> None:
    if obstacle := _password_obstacle(context, old.metadata.name):
        raise ApiError(Reason.FORBIDDEN, obstacle, "namespaces", old.metadata.name)
