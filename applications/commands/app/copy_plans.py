"""Decide what the copy of one application gets from the restore of its namespace.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationReleaseSpec,
    ReleaseOptions,
)
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restore.copies.references import NamespaceRenamer
from holdfast.api.features.backups.restore.objects import CopiedPods, RestoreScope
from holdfast.api.features.backups.restore.plan import RestoreAction, RestoreItem, RestorePlan
from holdfast.api.features.gateway import exposure
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.features.images import images
from holdfast.api.objects import network_policy
from holdfast.api.objects.release_marks import DESCRIBED, RELEASE
from holdfast.api.objects.storage import claims
from holdfast.api.values import names as name_rules
from holdfast.applications.model import descriptions, layouts, names, objects, overrides, records
from holdfast.applications.model.requests import ReleaseRequest

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.merge import Tree

_SHARING = re.compile(
    "share-|external-dns|server-alias|canary|mirror|from-to-www|al-redirect|nt-redirect"
)
"""Matches the annotations of an Ingress that involve other hosts or namespaces."""

_Key = tuple[str, str]
"""The resource and the name of an object."""


def choose_service(host: str, service: str, spec: ApplicationSpec, original: LiveTrees) -> str:
    """Return the service that a copy serves under a host. Raises ApiError if it may not."""
    if not exposure.is_host(host):
        raise ApiError(Reason.BAD_REQUEST, f'--host: "{host}" is not a lowercase DNS name')
    if {host, f"*.{host.partition('.')[2]}"} & all_hosts(original):
        raise ApiError(Reason.BAD_REQUEST, f"--host: {host} is a host of the original")
    name = overrides.adding_host(spec, host, service, redirects=False).hosts[0].service
    if not objects.hosts_of(original.get(("Ingress", descriptions.container_name(spec, name)))):
        raise ApiError(Reason.BAD_REQUEST, f"--host: the original's {name} has no host")
    return name


def all_hosts(live: LiveTrees) -> set[str]:
    """Return the hosts that an application serves or redirects."""
    return {host for key in live if key[0] == "Ingress" for host in objects.hosts_of(live[key])}


def original_of(live: LiveTrees) -> str:
    """Return the namespace from which an application was copied, or ""."""
    marks = (objects.annotations_of(tree).get(names.COPIED_FROM, "") for tree in live.values())
    return next(filter(None, marks), "")


def scope_of(
    spec: ApplicationSpec, source: str, namespace: str, *, allows_egress: bool
) -> RestoreScope:
    """Return the restore of which the copy from `source` into `namespace` is a part."""
    pods = CopiedPods(names.egress_policy(spec.name), layouts.of(spec).copy_labels)
    return RestoreScope({source: namespace}, allows_egress=allows_egress, copied_pods=pods)


def adopting(
    original: Description, hosts: ApplicationOverrides, commit: str, *, is_deployed: bool
) -> ReleaseRequest:
    """Return the first release of a copy, which has only its own `hosts` (I14)."""
    spec = ApplicationReleaseSpec(
        summary="copy",
        commit=commit,
        description=original.spec,
        overrides=ApplicationOverrides(variables=original.overrides.variables, hosts=hosts.hosts),
        options=ReleaseOptions(adopts=True, unwatched=not is_deployed),
    )
    spec.description.ClearField("valuesFrom")
    return ReleaseRequest(spec, original.values)


def of_application(plan: RestorePlan, original: LiveTrees, scope: RestoreScope) -> RestorePlan:
    """Return the part of a plan that has an application's objects, and what they refer to.

    Raises ApiError if a part cannot be copied, or if its name is taken.
    """
    (source,), pods = scope.namespaces, scope.copied_pods
    # A Job's work is in the data, and the next deploy runs it again.
    own = {(records.resource_of(k), name) for k, name in original if k not in ("Job", "Ingress")}
    for (resource, _, name), reason in plan.held_back.items():
        if (resource, name) in own:
            message = f'{resource} "{name}" cannot be copied, because {reason}'
            raise ApiError(Reason.BAD_REQUEST, message)
    trees = [item.tree for item in plan.items if (item.key.resource, item.key.name) in own]
    ingresses = (tree for (kind, _), tree in original.items() if kind == "Ingress")
    needed = {key for tree in (*trees, *ingresses) for key in _references(tree)}
    needed.add((network_policy.RESOURCE, pods.policy))
    running = (tree for tree in trees if tree.get("spec", {}).get("replicas"))
    copied = [name for resource, name in own if resource == claims.CLAIMS]
    items, mounted = [], {name for tree in running for name in objects.slot_claims_of(tree, copied)}
    for item in plan.items:
        key = item.key.resource, item.key.name
        if key not in own and not _is_needed(item, needed):
            continue
        is_taken = item.action in (RestoreAction.KEEP, RestoreAction.SAME)
        if is_taken and (key in own or key[0] == claims.CLAIMS) and not _is_copy(item, source):
            message = f'{key[0]} "{key[1]}" exists in the namespace "{item.key.namespace}"'
            raise ApiError(Reason.ALREADY_EXISTS, f"{message}: delete it, or choose another one")
        marks = {RELEASE: None, DESCRIBED: None, names.COPIED_FROM: source} if key in own else {}
        if key[0] == claims.CLAIMS and key[1] not in mounted:
            marks[restores.WAIT_FOR_POD] = None  # The pod that used it is not copied.
        tree = _with_pod_labels(objects.annotated(item.tree, marks), pods.labels or {})
        items.append(replace(item, tree=tree))
    return replace(plan, items=items, skipped={}, withheld=(), held_back={})


def ingress_for(host: str, original: Tree, renamer: NamespaceRenamer) -> Tree:
    """Return the Ingress that serves a copy under a host, as the original's first host is served.

    It keeps the original's edits, such as a password in front of the site.
    """
    ingress, main = copy.deepcopy(original), objects.hosts_of(original)[0]
    spec, annotations = ingress["spec"], objects.annotations_of(ingress)
    spec["rules"] = [rule | {"host": host} for rule in spec["rules"] if rule.get("host") == main]
    for field in ("tls", "defaultBackend"):
        spec.pop(field, None)
    if ISSUER_ANNOTATION in annotations:
        spec["tls"] = [{"hosts": [host], "secretName": f"{ingress['metadata']['name']}-tls"}]
    dropped = [*objects.BOOKKEEPING, *filter(_SHARING.search, annotations)]
    ingress = objects.annotated(ingress, dict.fromkeys(dropped))
    renamer.rewrite(records.resource_of("Ingress"), ingress)
    return ingress


def _with_pod_labels(tree: Tree, labels: Mapping[str, str]) -> Tree:
    if not labels or not objects.template_of(tree):
        return tree
    tree = copy.deepcopy(tree)
    objects.template_of(tree).setdefault("metadata", {}).setdefault("labels", {}).update(labels)
    return tree


def _references(tree: Tree) -> Iterator[_Key]:
    """Yield what an object needs. An image is named by its reference, and not by its object."""
    if tree["kind"] == "Ingress":
        for key, value in objects.annotations_of(tree).items():
            if key.endswith("secret"):
                yield "secrets", value.rpartition("/")[2]
    for (kind, source), name in objects.sources_of(tree).items():
        yield from ((records.resource_of(kind), each) for each in (source, name))
    spec = objects.template_of(tree).get("spec", {})
    yield from ((claims.CLAIMS, name) for name in objects.claims_of(tree))
    yield from (("secrets", each["name"]) for each in spec.get("imagePullSecrets", ()))
    yield "serviceaccounts", spec.get("serviceAccountName", "")
    for container in objects.containers_of(tree):
        yield images.RESOURCE, name_rules.image_name(container["image"])
    for volume in spec.get("volumes", ()):
        if "image" in volume:
            yield images.RESOURCE, name_rules.image_name(volume["image"]["reference"])


def _is_needed(item: RestoreItem, needed: Collection[_Key]) -> bool:
    if item.key.resource == images.RESOURCE:
        image = item.tree["spec"]["image"]
        repository = name_rules.image_repository(image)
        pinned = (f"{repository}@{blob['digest']}" for blob in item.tree["spec"].get("blobs", ()))
        return any((images.RESOURCE, name) in needed for name in (image, *pinned))
    return (item.key.resource, item.key.name) in needed


def _is_copy(item: RestoreItem, source: str) -> bool:
    return objects.annotations_of(item.existing or {}).get(names.COPIED_FROM) == source
