"""Decides whether a member accepts an object that the coordinator has published.

The member writes placed objects with the rights of a controller, so these rules are all that limits
the coordinator: it gets what the `edit` role gives, in the namespaces that accept it, and no more
than the baseline Pod Security level unless the namespace chooses a level itself.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.federation import placements
from holdfast.api.identity import ACCOUNT_PREFIX, ACCOUNTS
from holdfast.api.kinds.table import declaration_of
from holdfast.api.objects import rbac_subjects, template_namespaces
from holdfast.api.podsecurity.checks import evaluate, format_violations
from holdfast.api.podsecurity.levels import BASELINE, PREFIX, PodSecurityLevel
from holdfast.api.podsecurity.violations import PodUnderCheck

if TYPE_CHECKING:
    from holdfast.api.messages import UnknownObject
    from holdfast.api.placements.v1.placements_pb2 import PlacedObjectSpec
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

_ENFORCE = PREFIX + "enforce"
_STANDARD_SOURCES = ("", "snapshot.storage.k8s.io")
"""The API groups of the data sources that are confined to a claim's own namespace."""


def is_accepted_by(entry: CacheEntry, spec: PlacedObjectSpec) -> bool:
    """Return whether a namespace or an object has the label that accepts a record's templates."""
    return entry.message.metadata.labels.get(placements.PLACED_FROM) == spec.templateNamespace


def location_problem(
    spec: PlacedObjectSpec, namespace: CacheEntry | None, existing: CacheEntry | None
) -> str:
    """Return why the record may not write the object that it names, or ""."""
    if spec.resource not in template_namespaces.KINDS:
        return f"this cluster does not accept {spec.resource} from a Placement"
    if placements.is_system_namespace(spec.namespace):
        return f'"{spec.namespace}" is a system namespace'
    if namespace is None:
        return ""
    label = f"{placements.PLACED_FROM}={spec.templateNamespace}"
    if template_namespaces.TEMPLATES_FOR in namespace.message.metadata.labels:
        return f'"{spec.namespace}" is a template namespace'
    if not is_accepted_by(namespace, spec):
        return f'the namespace "{spec.namespace}" exists; label it {label} to accept placed objects'
    if existing is not None and not is_accepted_by(existing, spec):
        return f"an object of this name exists; label it {label} to let the template replace it"
    return ""


def creation_problem(view: ClusterView, namespace: str) -> str:
    """Return why a missing namespace is not created for the coordinator, or "".

    A binding outlives the namespace of its subjects, and a placed pod could run as one of them.
    """
    accounts, group = f"/user/{ACCOUNT_PREFIX}{namespace}:", f"/group/{ACCOUNTS}:{namespace}"
    for resource in (rbac_subjects.CLUSTER_BINDINGS, rbac_subjects.BINDINGS):
        for entry in view.list(resource):
            keys = rbac_subjects.binding_keys(entry.message)
            if any(accounts in key or key.endswith(group) for key in keys):
                return (
                    f'the {entry.message.DESCRIPTOR.name} "{entry.key.name}" gives permissions to '
                    f'service accounts of "{namespace}"; delete it, or create the namespace with '
                    f"the label {placements.PLACED_FROM}"
                )
    return ""


def content_problem(resource: str, message: UnknownObject, namespace: CacheEntry) -> str:
    """Return what an object would gain that the coordinator must not have, or ""."""
    if resource == "secrets" and message.type == "kubernetes.io/service-account-token":
        return "a Secret with a service account's token cannot be placed"
    claims = [message.spec] if resource == placements.CLAIMS else []
    if resource == placements.STATEFUL_SETS:
        claims += [claim.spec for claim in message.spec.volumeClaimTemplates]
    declaration = declaration_of(resource)
    if declaration is not None and declaration.pod_template is not None:
        pod = declaration.pod_template(message)
        claims += [
            item.volumeSource.ephemeral.volumeClaimTemplate.spec for item in pod.spec.volumes
        ]
        if _ENFORCE not in namespace.message.metadata.labels and (
            violations := evaluate(
                PodSecurityLevel(BASELINE), PodUnderCheck(pod.metadata, pod.spec)
            )
        ):
            return (
                f'its pods violate PodSecurity "{BASELINE}", and the namespace has no label '
                f"{_ENFORCE}: {format_violations(violations)}"
            )
    for claim in claims:
        groups = {claim.dataSource.apiGroup, claim.dataSourceRef.apiGroup}
        if claim.volumeName or not groups.issubset(_STANDARD_SOURCES):
            return "a placed claim cannot name a volume, or a source other than a claim or snapshot"
    return ""
