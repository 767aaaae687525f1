"""Chooses the nodes of a standby's volumes by scheduling their future pods on a model.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.backups.restore.objects import JsonObject, value_at
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, colocation
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import PendingPod, PlacementView, place

if TYPE_CHECKING:
    import numpy as np

_TEMPLATE = ("spec", "template")
_TEMPLATES = {
    "deployments.apps": _TEMPLATE,
    "statefulsets.apps": _TEMPLATE,
    "jobs.batch": _TEMPLATE,
    "cronjobs.batch": ("spec", "jobTemplate", *_TEMPLATE),
}


def future_pods(
    objects: Mapping[BulkKey, JsonObject], wanted: Collection[BulkKey]
) -> Iterator[tuple[core.Pod, list[BulkKey]]]:
    """Yield a backup's pods that use some of these claims, each with those and their peers.

    A workload's template stands in for the pods of a claim that had none running.
    """
    used: set[BulkKey] = set()
    for resource, path in {"pods": (), **_TEMPLATES}.items():
        for key, saved in objects.items():
            if key.resource != resource or value_at(saved, "status", "phase") in readiness.FINISHED:
                continue
            tree = value_at(saved, *path)
            names = (
                value_at(volume, "persistentVolumeClaim", "claimName")
                for volume in value_at(tree, "spec", "volumes") or ()
            )
            keys = [BulkKey(claims.CLAIMS, key.namespace, name) for name in names if name]
            keys += [peer for claim in keys for peer in _peers(objects, claim)]
            keys = [claim for claim in dict.fromkeys(keys) if claim in wanted]
            if keys and (resource == "pods" or not used.issuperset(keys)):
                used.update(keys)
                pod, _ = codec.from_json(core.Pod, {"spec": tree["spec"]})
                pod.metadata.namespace, pod.metadata.name = key.namespace, key.name
                pod.metadata.labels.update(value_at(tree, "metadata", "labels") or {})
                pod.spec.ClearField("nodeName")
                pod.spec.ClearField("volumes")
                yield pod, keys


def _peers(objects: Mapping[BulkKey, JsonObject], claim: BulkKey) -> list[BulkKey]:
    annotations = value_at(objects.get(claim, {}), "metadata", "annotations") or {}
    return [BulkKey(claims.CLAIMS, claim.namespace, name) for name in colocation.peers(annotations)]


def schedule(
    view: PlacementView,
    pod: core.Pod,
    required: Collection[str],
    excluded: Collection[str],
    rng: np.random.Generator,
) -> tuple[str, str]:
    """Add a pod to the model. Return its node and "", or "" and why it fits on no node.

    `required` are the nodes that have its volumes, and `excluded` those that cannot take one.
    """
    if required or excluded:
        affinity = pod.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
        for term in affinity.nodeSelectorTerms or [affinity.nodeSelectorTerms.add()]:
            for operator, nodes in (("In", required), ("NotIn", excluded)):
                for node in sorted(nodes):
                    term.matchFields.add(key="metadata.name", operator=operator, values=[node])
    key = pod.metadata.namespace, f"{pod.metadata.name} (standby)"
    while True:
        pending = view.with_traits(PendingPod(key, "", view.shapes.of(pod, ""), traits_of(pod)))
        placement = place(view, [pending], rng)
        if node := view.table.node_of(key):
            return node, ""
        if not pod.spec.affinity.HasField("podAffinity"):
            return "", placement.failures[0][1].message
        pod.spec.affinity.ClearField("podAffinity")  # The model lacks the pods without volumes.
