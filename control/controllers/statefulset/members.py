"""Builds the members of a StatefulSet: for each ordinal, a pod and its claims.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects import owners
from holdfast.control.controllers.history import LABEL

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.meta.v1 import meta_pb2 as meta

NAME_LABEL = "statefulset.kubernetes.io/pod-name"
INDEX_LABEL = "apps.kubernetes.io/pod-index"
_ORDINAL = re.compile(r"(.*)-(\d+)", re.ASCII)


def ordinal(stateful_set: apps.StatefulSet, name: str) -> int:
    """Return the ordinal in a pod's name, or -1 if the name does not belong to the set."""
    match = _ORDINAL.fullmatch(name)
    if match and match[1] == stateful_set.metadata.name and str(int(match[2])) == match[2]:
        return int(match[2])
    return -1


def pod_template(
    stateful_set: apps.StatefulSet, template: core.PodTemplateSpec, revision: str, number: int
) -> core.PodTemplateSpec:
    """Return the pod template for the member with the ordinal `number`.

    `revision` is the name of the ControllerRevision that holds `template`.
    """
    template_spec = copy_of(template)
    name = f"{stateful_set.metadata.name}-{number}"
    template_spec.metadata.labels[NAME_LABEL] = name
    template_spec.metadata.labels[INDEX_LABEL] = str(number)
    template_spec.metadata.labels[LABEL] = revision
    template_spec.spec.hostname, template_spec.spec.subdomain = name, stateful_set.spec.serviceName
    claimed = {claim.metadata.name for claim in stateful_set.spec.volumeClaimTemplates}
    remove_where(template_spec.spec.volumes, lambda volume: volume.name in claimed)
    for volume in sorted(claimed):
        source = template_spec.spec.volumes.add(name=volume).volumeSource.persistentVolumeClaim
        source.claimName = claim_name(stateful_set, volume, number)
    return template_spec


def claim_name(stateful_set: apps.StatefulSet, volume: str, number: int) -> str:
    """Return the claim name for the volume claim template `volume` and the ordinal `number`."""
    return f"{volume}-{stateful_set.metadata.name}-{number}"


def build_claims(stateful_set: apps.StatefulSet, number: int) -> list[core.PersistentVolumeClaim]:
    """Return the claims to create for the member with the ordinal `number`."""
    member_claims = []
    for template in stateful_set.spec.volumeClaimTemplates:
        claim = core.PersistentVolumeClaim(spec=template.spec)
        claim.metadata.CopyFrom(template.metadata)
        claim.metadata.name = claim_name(stateful_set, template.metadata.name, number)
        claim.metadata.namespace = stateful_set.metadata.namespace
        claim.metadata.labels.update(dict(stateful_set.spec.selector.matchLabels))
        claim.metadata.ownerReferences.extend(owners_of_claims(stateful_set, None))
        member_claims.append(claim)
    return member_claims


def owners_of_claims(
    stateful_set: apps.StatefulSet, condemned_pod: core.Pod | None
) -> list[meta.OwnerReference]:
    """Return the owner references for a member's claims, according to the retention policy.

    `condemned_pod` is the member's pod if a scale-down is removing it, and None otherwise.
    """
    policy = stateful_set.spec.persistentVolumeClaimRetentionPolicy
    if condemned_pod is None or policy.whenScaled != "Delete":
        owned_by_set = policy.whenDeleted == "Delete"
        kind = kinds.by_resource("statefulsets.apps")
        return [owners.controller_reference(kind, stateful_set)] if owned_by_set else []
    return [owners.controller_reference(kinds.by_resource("pods"), condemned_pod)]
