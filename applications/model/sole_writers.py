"""Decide whether two pods of a service may write to its volumes at the same time.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.applications.model import descriptions, handovers, layouts, roles, slots

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.names import ObjectName


def must_not_overlap(spec: ApplicationSpec, key: ObjectName, trees: LiveTrees) -> bool:
    """Return whether a rollout would let two pods write to a volume that has one writer.

    That is so if the volume was added by hand, or if an earlier version has made the Deployment.
    """
    tree = trees[key]
    is_single = tree["spec"].get("replicas", 1) <= 1
    if not is_single or any(_may_share(spec, each) for each in _services_in(spec, key)):
        return False
    others = (each for name, each in trees.items() if name[0] == "Deployment" and name != key)
    own = handovers.written_volumes(tree).difference(*map(handovers.written_volumes, others))
    return bool(own) and not handovers.needs_sole_use(tree)


def second_pod_error(spec: ApplicationSpec, key: ObjectName, trees: LiveTrees, count: int) -> str:
    """Return why a Deployment that has had one pod must not get `count` of them, or ""."""
    written, described = handovers.written_volumes(trees[key]), _services_in(spec, key)
    if not written or any(_may_share(spec, each) for each in described):
        return ""
    sole, data = descriptions.sole_writers(spec).values(), roles.data_services(spec)
    is_alone = any(
        descriptions.pod_of(each) in sole or (each.name in data and not each.http.hosts)
        for each in described
    )
    if described and not (is_alone or must_not_overlap(spec, key, trees)):
        return ""
    way = f"deploy it with `deploy: {{replicas: {count}}}` in the Compose file"
    if not layouts.of(spec).has_file:
        way = "deploy it with --update-order start-first, and scale it then"
    return (
        f"a second pod of {key[1]} would write to the volume {min(written)} too, which destroys a"
        f" database. If its program can share those files, {way}"
    )


def _services_in(spec: ApplicationSpec, key: ObjectName) -> list[ApplicationService]:
    return [each for each in spec.services if descriptions.workload_of(spec, each) == key]


def _may_share(spec: ApplicationSpec, service: ApplicationService) -> bool:
    """A further pod shares nothing if it gets volumes of its own."""
    starts_first = service.update.order == descriptions.START_FIRST
    own = slots.patterns_of(spec, service).keys()
    if slots.is_global(service) or (own and own >= descriptions.written_volumes(service)):
        return True
    return starts_first or descriptions.replicas_of(service) > 1
