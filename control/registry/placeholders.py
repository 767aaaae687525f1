"""Recognizes the built-in objects that step aside for an add-on which brings its own.

A placeholder is a shipped CRD, or the APIService of the built-in metrics API, whose spec is still
the cluster's own. Kubernetes has none of them, so an add-on's installer expects to create them:

- A create or a server-side apply of a whole definition replaces a placeholder without a conflict.
- The new CRD need not keep the placeholder's storage version, but it must fit the stored objects.
- Helm, which refuses to take over an existing object, does not see an unused placeholder.

A CRD that has objects stays visible to Helm, so that no release comes to own them unasked.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.crd import definitions, pruning
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.crd.objects import content_of
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import CONTROLLER_PREFIX, for_controller
from holdfast.api.objects.rules import apiservices
from holdfast.control.validation.crd.shipped import is_shipped

if TYPE_CHECKING:
    from holdfast.api.apiextensions.v1.apiextensions_pb2 import CustomResourceDefinition
    from holdfast.control.registry.drafts import RegistryView

RESOURCES = (CRD_RESOURCE, apiservices.RESOURCE)
MANAGERS = (for_controller("bootstrap").name, for_controller("autoregister").name)
"""The field managers that create placeholders."""
_METRICS = "v1beta1.metrics.k8s.io"
_HELM_RELEASE = "meta.helm.sh/release-name"


def is_placeholder(resource: str, stored: Any) -> bool:
    """Return whether a stored object is a placeholder."""
    if resource not in RESOURCES or stored.metadata.HasField("deletionTimestamp"):
        return False
    if not any(e.manager in MANAGERS and not e.subresource for e in stored.metadata.managedFields):
        return False
    if resource == CRD_RESOURCE:
        return all(map(is_shipped, stored.spec.versions))
    return stored.metadata.name == _METRICS and not stored.spec.HasField("service")


def is_replaced(resource: str, stored: Any, sent: Any) -> bool:
    """Return whether `stored` is a placeholder, and `sent` is a whole definition for its place."""
    if not is_placeholder(resource, stored):
        return False
    return bool(sent.spec.versions if resource == CRD_RESOURCE else sent.spec.HasField("service"))


def is_unused(view: RegistryView, resource: str, name: str) -> bool:
    """Return whether an object is a placeholder with which no user's object would be deleted."""
    entry = view.get(resource, "", name)
    if entry is None or not is_placeholder(resource, entry.message):
        return False
    if _HELM_RELEASE in entry.message.metadata.annotations:
        return False
    if resource != CRD_RESOURCE:
        return True
    return all(
        (managers := item.message.metadata.managedFields)
        and all(fields.manager.startswith(CONTROLLER_PREFIX) for fields in managers)
        for item in view.list(name)
    )


def forget_stored_versions(new: CustomResourceDefinition) -> None:
    """Drop the placeholder's storage version from the status of a CRD that lacks that version.

    Without a conversion webhook, a stored object can be read in any version.
    """
    if new.spec.conversion.strategy != "Webhook":
        names = {version.name for version in new.spec.versions}
        new.status.storedVersions[:] = [name for name in new.status.storedVersions if name in names]


def check_objects_fit(view: RegistryView, new: CustomResourceDefinition) -> None:
    """Raise ApiError Forbidden if a valid CRD would prune a field that a user has stored."""
    entries = view.list(new.metadata.name)
    kind = definitions.from_message(new).storage
    for entry in entries:
        content = content_of(entry.message)
        content.pop("status", None)
        if lost := pruning.prune(content, kind.schema):
            name = f"{entry.key.namespace}/{entry.key.name}".lstrip("/")
            message = (
                f'spec.versions: the {kind.kind} "{name}" would lose the field {min(lost)}; '
                "install a newer version of this CRD, or remove the field first"
            )
            raise ApiError(Reason.FORBIDDEN, message, CRD_RESOURCE, new.metadata.name)
