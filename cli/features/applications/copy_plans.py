"""Decide what the copy of one application gets from the restore of its namespace.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api import names as name_rules
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import edits
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restore.copies.references import NamespaceRenamer
from holdfast.api.features.backups.restore.objects import CopiedPods, RestoreScope
from holdfast.api.features.backups.restore.plan import RestoreAction, RestoreItem, RestorePlan
from holdfast.api.features.compose import copies, hosts, sites
from holdfast.api.features.compose.extension import NO_ISSUER
from holdfast.api.features.gateway import exposure
from holdfast.api.features.images import images
from holdfast.api.features.releases import objects, records
from holdfast.api.features.releases.changes import LiveTrees
from holdfast.api.features.releases.merge import Tree
from holdfast.api.objects import applysets, network_policy
from holdfast.api.objects.release_marks import RELEASE
from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.features.applications.application import Application

_SHARING = re.compile(
    "share-|external-dns|server-alias|canary|mirror|from-to-www|al-redirect|nt-redirect"
)
"""Matches the annotations of an Ingress that involve other hosts or namespaces."""

_Key = tuple[str, str]
"""The resource and the name of an object."""


def check_host(host: str, original: LiveTrees) -> None:
    """Raise ApiError unless a copy may be served under a host."""
    if not exposure.is_host(host):
        raise ApiError(Reason.BAD_REQUEST, f'--host: "{host}" is not a lowercase DNS name')
    if {host, f"*.{host.partition('.')[2]}"} & edits.all_hosts(original).keys():
        raise ApiError(Reason.BAD_REQUEST, f"--host: {host} is a host of the original")
    _main_ingress(original)


def scope_of(original: Application, namespace: str, *, allows_egress: bool) -> RestoreScope:
    """Return the restore of which the copy in `namespace` is a part."""
    labels = copies.pod_labels(original.name, is_site=original.is_site)
    pods = CopiedPods(copies.egress_policy(original.name), labels)
    return RestoreScope(
        {original.namespace: namespace}, allows_egress=allows_egress, copied_pods=pods
    )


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
    items, mounted = [], {name for tree in running for name in objects.claims_of(tree)}
    for item in plan.items:
        key = item.key.resource, item.key.name
        if key not in own and not _is_needed(item, needed):
            continue
        is_taken = item.action in (RestoreAction.KEEP, RestoreAction.SAME)
        if is_taken and (key in own or key[0] == claims.CLAIMS) and not _is_copy(item, source):
            message = f'{key[0]} "{key[1]}" exists in the namespace "{item.key.namespace}"'
            raise ApiError(Reason.ALREADY_EXISTS, f"{message}: delete it, or choose another one")
        marks = (
            {RELEASE: None, records.FAILURE: None, copies.COPIED_FROM: source} if key in own else {}
        )
        if key[0] == claims.CLAIMS and key[1] not in mounted:
            marks[restores.WAIT_FOR_POD] = None  # The pod that used it is not copied.
        tree = copies.with_pod_labels(objects.annotated(item.tree, marks), pods.labels or {})
        items.append(replace(item, tree=tree))
    return replace(plan, items=items, skipped={}, withheld=(), held_back={})


def ingress_for(
    host: str, original: LiveTrees, copied: LiveTrees, renamer: NamespaceRenamer
) -> Tree:
    """Return the Ingress that serves a copy under a host, as the original's main host is served."""
    ingress = copy.deepcopy(_main_ingress(original))
    metadata, spec, issuer = ingress["metadata"], ingress["spec"], hosts.issuer_of(ingress)
    main = sites.main_host(metadata["name"], original)
    spec["rules"] = [rule | {"host": host} for rule in spec["rules"] if rule.get("host") == main]
    for field in ("tls", "defaultBackend"):
        spec.pop(field, None)
    hosts.set_issuer(ingress, NO_ISSUER)
    dropped = [*objects.BOOKKEEPING, *filter(_SHARING.search, objects.annotations_of(ingress))]
    ingress = objects.annotated(ingress, dict.fromkeys(dropped))
    hosts.set_issuer(ingress, issuer)
    renamer.rewrite(records.resource_of("Ingress"), ingress)
    labels = copied.get(("Deployment", metadata["name"]), {}).get("metadata", {}).get("labels", {})
    if applysets.PART_OF in labels:
        ingress["metadata"]["labels"][applysets.PART_OF] = labels[applysets.PART_OF]
    return ingress


def _main_ingress(original: LiveTrees) -> Tree:
    name = edits.find_service(original)["metadata"]["name"]
    if not hosts.hosts_of(ingress := original.get(("Ingress", name))) or ingress is None:
        raise ApiError(Reason.BAD_REQUEST, f"--host: the original's {name} has no host")
    return ingress


def _references(tree: Tree) -> Iterator[_Key]:
    """Yield what an object needs. An image, and an ApplySet's parent, are named by other means."""
    if parent := tree["metadata"].get("labels", {}).get(applysets.PART_OF):
        yield applysets.ID, parent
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


def _is_needed(item: RestoreItem, needed: Collection[_Key]) -> bool:
    if item.key.resource == images.RESOURCE:
        image = item.tree["spec"]["image"]
        repository = name_rules.image_repository(image)
        pinned = (f"{repository}@{blob['digest']}" for blob in item.tree["spec"].get("blobs", ()))
        return any((images.RESOURCE, name) in needed for name in (image, *pinned))
    parent = applysets.ID, item.tree["metadata"].get("labels", {}).get(applysets.ID)
    return (item.key.resource, item.key.name) in needed or parent in needed


def _is_copy(item: RestoreItem, source: str) -> bool:
    return objects.annotations_of(item.existing or {}).get(copies.COPIED_FROM) == source
