"""Volume-aware scheduling: how a pod's volumes limit its nodes, and delayed volume binding.

A bound claim restricts the pod to the nodes that can reach its volume. For a claim whose class has
WaitForFirstConsumer, the scheduler annotates the claim with the chosen node (`select_node`), the
volume binder binds it there, and only then is the pod bound (`binding_progress`). Rules and
messages are those of Kubernetes' VolumeBinding and VolumeRestrictions plugins. Constraints are
recomputed for every attempt, so there is no derived state to keep in sync.

A shape is a set of scheduling requirements that equal pods share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.kinds.columns.storage import class_of, node_of
from holdfast.api.objects.storage import claims, colocation, csi, csi_migration, matching
from holdfast.api.objects.storage.claims import holding_move
from holdfast.api.values import quantity
from holdfast.control.cache.indexes import CLAIM, FREE
from holdfast.control.registry.intents import Intent
from holdfast.control.scheduler import application_volumes
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.control.cache import CacheEntry
    from holdfast.control.scheduler.placement import PodBinding
    from holdfast.control.scheduler.shapes import ClaimKey, PodShape
    from holdfast.control.scheduler.table import PodKey

RESOURCES = (claims.CLAIMS, claims.VOLUMES, claims.CLASSES, csi.NODES, csi.DRIVERS, csi.CAPACITIES)
NO_ROOM = "node(s) did not have enough free storage"
NO_VOLUMES = "node(s) didn't find available persistent volumes to bind"
NODE_AFFINITY_CONFLICT = "node(s) didn't match PersistentVolume's node affinity"
NOT_COLOCATED = "node(s) didn't have the claims that the pod's claims are colocated with"
UNBOUND = "pod has unbound immediate PersistentVolumeClaims"
IN_USE = "PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod"


class StorageView(Protocol):
    """The part of the cache's interface that this module reads."""

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None: ...

    def list(self, resource: str, namespace: str = "") -> Sequence[CacheEntry]: ...

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]: ...


class NodeConstraint(NamedTuple):
    """A requirement that a volume places on nodes."""

    terms: tuple[core.NodeSelectorTerm, ...]
    """A node must match at least one of these terms. If there are none, no node matches."""
    reason: str
    """The failure reason for the nodes that do not match."""


class VolumeConstraints(NamedTuple):
    """All requirements that a pod's volumes place on nodes."""

    obstacle: str = ""
    """Why no node is feasible yet, or "" if nothing blocks the pod."""
    constraints: tuple[NodeConstraint, ...] = ()
    unbound_claims: tuple[ClaimKey, ...] = ()
    """The unbound claims, which are bound once a node has been chosen."""
    preferred_node: str = ""
    """The node that should get those claims if it is feasible, or ""."""


class BindingProgress(Enum):
    """The state of binding a pod's claims on the node that was chosen for it."""

    BOUND = "there"
    IN_PROGRESS = "under way"
    LOST = "lost"
    """The choice is no longer valid, and the pod must be scheduled again."""


VolumeConstraintLookup = Callable[["PodShape"], VolumeConstraints]


def compute_constraints(
    view: StorageView, shape: PodShape, claim_users: Mapping[ClaimKey, Mapping[PodKey, str]]
) -> VolumeConstraints:
    """Return the constraints of a pod's volumes.

    `claim_users` maps each claim to the scheduled pods that use it, and those to their nodes.
    """
    constraints: list[NodeConstraint] = []
    static_claims: list[core.PersistentVolumeClaim] = []
    unbound: list[ClaimKey] = []
    drivers: dict[str, set[str]] = {}
    for key in shape.claims:
        entry = view.get(claims.CLAIMS, *key)
        if obstacle := _obstacle(view, key, entry, key in claim_users):
            return VolumeConstraints(obstacle)
        assert entry is not None
        claim: core.PersistentVolumeClaim = entry.message
        volume = _volume_of(view, claim)
        if not claims.is_bound(claim):
            unbound.append(key)
        if volume is not None:
            constraints += _affinity_constraints(claim, volume)
            source = volume.spec.persistentVolumeSource.csi
            drivers.setdefault(source.driver, set()).add(volume.metadata.name)
        elif _can_provision(view, claim):
            constraints += _topology_constraints(view, claim)
            constraints += _capacity_constraints(view, claim)
            drivers.setdefault(_provisioner(view, claim), set()).add(claims.volume_name_for(claim))
        else:
            static_claims.append(claim)
    if static_claims:
        constraints += _static_volume_constraints(view, static_claims)
    for driver in shape.drivers:
        drivers.setdefault(driver, set())
    for driver, volumes in drivers.items():
        if driver:
            constraints += _driver_constraints(view, driver, volumes, claim_users)
    constraints += _colocation_constraints(view, shape, claim_users)
    preferred = application_volumes.preferred_node(view, shape, unbound, claim_users)
    return VolumeConstraints("", tuple(constraints), tuple(unbound), preferred)


def constraints_after_preemption(
    view: StorageView, shape: PodShape, claim_users: Mapping[ClaimKey, Mapping[PodKey, str]]
) -> tuple[set[PodKey], VolumeConstraints]:
    """Return the pods that use a pod's ReadWriteOncePod claims, and its constraints without them.

    The constraints allow only those pods' nodes, because a preemption has its victims on one node.
    """
    remaining = dict(claim_users)
    rivals: dict[PodKey, str] = {}
    for key in shape.claims:
        entry = view.get(claims.CLAIMS, *key)
        if entry is not None and "ReadWriteOncePod" in entry.message.spec.accessModes:
            rivals.update(remaining.pop(key, {}))
    result = compute_constraints(view, shape, remaining)
    their_nodes = NodeConstraint(_terms_for_nodes(rivals.values()), IN_USE)
    return set(rivals), result._replace(constraints=(*result.constraints, their_nodes))


def _colocation_constraints(
    view: StorageView, shape: PodShape, claim_users: Mapping[ClaimKey, Mapping[PodKey, str]]
) -> Iterable[NodeConstraint]:
    """Yield the constraint that a node has the data, or else the pods, of the claims' peers.

    A pod follows its own data if it has any, so it keeps running if the peers are elsewhere.
    """

    def existing(keys: Iterable[ClaimKey]) -> list[core.PersistentVolumeClaim]:
        return [entry.message for key in keys if (entry := view.get(claims.CLAIMS, *key))]

    def data_nodes(keys: Iterable[ClaimKey]) -> set[str]:
        volumes = (_volume_of(view, claim) for claim in existing(keys))
        return {node_of(volume) for volume in volumes if volume is not None} - {""}

    peers = {
        (claim.metadata.namespace, name)
        for claim in existing(shape.claims)
        for name in colocation.peers(claim.metadata.annotations)
    }
    if not peers or data_nodes(shape.claims):
        return
    pod_nodes = {node for key in peers for node in claim_users.get(key, {}).values()}
    if nodes := data_nodes(peers) or pod_nodes:
        yield NodeConstraint(_terms_for_nodes(sorted(nodes)), NOT_COLOCATED)


def _driver_constraints(
    view: StorageView,
    driver: str,
    volumes: set[str],
    claim_users: Mapping[ClaimKey, Mapping[PodKey, str]],
) -> Iterable[NodeConstraint]:
    """Yield the constraints that a node has the CSI driver and stays within its volume limit.

    `volumes` are the names of the pod's volumes with this driver.
    """
    node_drivers = {
        csi_node.key.name: csi.find_node_driver(csi_node.message, driver)
        for csi_node in view.list(csi.NODES)
    }
    limits = {
        name: entry.allocatable.count for name, entry in node_drivers.items() if entry is not None
    }
    yield NodeConstraint(
        _terms_for_nodes(limits), f'node(s) did not have the storage driver "{driver}"'
    )
    if any(limits.values()):
        attached = _volumes_by_node(view, driver, claim_users)
        with_room = [
            name
            for name, limit in limits.items()
            if not limit or len(attached.get(name, set()) | volumes) <= limit
        ]
        yield NodeConstraint(_terms_for_nodes(with_room), "node(s) exceed max volume count")


def _terms_for_nodes(nodes: Iterable[str]) -> tuple[core.NodeSelectorTerm, ...]:
    """Return the node selector terms that match exactly these node names."""
    term = core.NodeSelectorTerm()
    term.matchFields.add(key="metadata.name", operator="In", values=nodes)
    return (term,)


def _volumes_by_node(
    view: StorageView, driver: str, claim_users: Mapping[ClaimKey, Mapping[PodKey, str]]
) -> dict[str, set[str]]:
    """Return, by node, the driver's volumes that the node's pods use."""
    by_node: dict[str, set[str]] = {}
    for key, pods in claim_users.items():
        claim = view.get(claims.CLAIMS, *key)
        volume = _volume_of(view, claim.message) if claim is not None else None
        if volume is None or volume.spec.persistentVolumeSource.csi.driver != driver:
            continue
        for node in pods.values():
            by_node.setdefault(node, set()).add(volume.metadata.name)
    return by_node


def _provisioner(view: StorageView, claim: core.PersistentVolumeClaim) -> str:
    """Return the CSI driver that provisions the claim's volume.

    Return "" for the built-in provisioner, and for an external one whose volumes need no driver on
    the node (local-path, for example).
    """
    storage_class = view.get(claims.CLASSES, "", class_of(claim))
    name = csi_migration.storage_class(storage_class.message).provisioner if storage_class else ""
    if not claims.is_driver(name):
        return ""
    has_csi_driver_object = view.get(csi.DRIVERS, "", name) is not None
    installed_on_nodes = (
        csi.find_node_driver(csi_node.message, name) is not None
        for csi_node in view.list(csi.NODES)
    )
    return name if has_csi_driver_object or any(installed_on_nodes) else ""


def _obstacle(view: StorageView, key: ClaimKey, entry: CacheEntry | None, in_use: bool) -> str:
    """Return why a claim keeps its pod off all nodes, or "".

    `in_use` says whether a scheduled pod already uses the claim.
    """
    name = key[1]
    if entry is None:
        return f'persistentvolumeclaim "{name}" not found'
    claim: core.PersistentVolumeClaim = entry.message
    if claim.metadata.HasField("deletionTimestamp"):
        return f'persistentvolumeclaim "{name}" is being deleted'
    if in_use and "ReadWriteOncePod" in claim.spec.accessModes:
        return IN_USE
    volume = claim.spec.volumeName
    if claims.is_bound(claim):
        volume_entry = view.get(claims.VOLUMES, "", volume)
        if volume_entry is not None and holding_move(volume_entry.message):
            return f'persistentvolumeclaim "{name}" is being moved'
        lost = claim.status.phase == "Lost" or volume_entry is None
        text = f'persistentvolumeclaim "{name}" bound to non-existent persistentvolume "{volume}"'
        return text if lost else ""
    storage_class = view.get(claims.CLASSES, "", class_of(claim))
    if storage_class is None or storage_class.message.volumeBindingMode != claims.WAIT:
        return UNBOUND
    # The node of a built-in copy is that of its source, and not the scheduler's choice.
    is_local = storage_class.message.provisioner == claims.LOCAL
    return UNBOUND if is_local and claims.is_copy(claim) else ""


def _volume_of(
    view: StorageView, claim: core.PersistentVolumeClaim
) -> core.PersistentVolume | None:
    """Return the claim's volume, including one that is provisioned but not yet bound."""
    name = claim.spec.volumeName or claims.volume_name_for(claim)
    entry = view.get(claims.VOLUMES, "", name)
    return csi_migration.volume(entry.message) if entry is not None else None


def _affinity_constraints(
    claim: core.PersistentVolumeClaim, volume: core.PersistentVolume
) -> Iterable[NodeConstraint]:
    if volume.spec.nodeAffinity.HasField("required"):
        node = node_of(volume)
        location = f' (the data of claim "{claim.metadata.name}" is on {node})' if node else ""
        terms = tuple(volume.spec.nodeAffinity.required.nodeSelectorTerms)
        yield NodeConstraint(terms, NODE_AFFINITY_CONFLICT + location)


def _can_provision(view: StorageView, claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the claim's class can provision a volume for it."""
    storage_class = view.get(claims.CLASSES, "", class_of(claim))
    unusable_provisioners = (
        claims.NO_PROVISIONER,
        claims.LOCAL if claims.needs_driver(claim) else "",
    )
    return (
        storage_class is not None and storage_class.message.provisioner not in unusable_provisioners
    )


def _topology_constraints(
    view: StorageView, claim: core.PersistentVolumeClaim
) -> Iterable[NodeConstraint]:
    storage_class = view.get(claims.CLASSES, "", class_of(claim))
    if storage_class is None:
        return
    terms = []
    for topology in csi_migration.storage_class(storage_class.message).allowedTopologies:
        term = core.NodeSelectorTerm()
        for expression in topology.matchLabelExpressions:
            term.matchExpressions.add(key=expression.key, operator="In", values=expression.values)
        terms.append(term)
    if terms:
        yield NodeConstraint(tuple(terms), NO_VOLUMES)


def _capacity_constraints(
    view: StorageView, claim: core.PersistentVolumeClaim
) -> Iterable[NodeConstraint]:
    """Yield the constraint that a node has CSI storage capacity, or an existing volume."""
    driver = view.get(csi.DRIVERS, "", _provisioner(view, claim))
    if driver is None or not driver.message.spec.storageCapacity:
        return
    static_constraints = list(_static_volume_constraints(view, [claim]))
    if not static_constraints:
        return  # an existing volume is reachable from every node
    terms = list(static_constraints[0].terms)
    class_name, size = class_of(claim), matching.requested_bytes(claim)
    for entry in view.list(csi.CAPACITIES):
        capacity = entry.message
        if capacity.storageClassName != class_name or not capacity.HasField("nodeTopology"):
            continue
        largest = capacity.maximumVolumeSize.string or capacity.capacity.string or "0"
        if quantity.parse(largest) >= size:
            terms.append(_to_node_term(capacity.nodeTopology))
            if not terms[-1].matchExpressions:
                return  # an empty selector matches every node, but an empty term matches none
    yield NodeConstraint(tuple(terms), NO_ROOM)


def _to_node_term(selector: meta.LabelSelector) -> core.NodeSelectorTerm:
    term = core.NodeSelectorTerm()
    for key, value in sorted(selector.matchLabels.items()):
        term.matchExpressions.add(key=key, operator="In", values=[value])
    for expression in selector.matchExpressions:
        term.matchExpressions.add(
            key=expression.key, operator=expression.operator, values=expression.values
        )
    return term


def _static_volume_constraints(
    view: StorageView, unbound_claims: list[core.PersistentVolumeClaim]
) -> Iterable[NodeConstraint]:
    """Yield the constraint that existing volumes on a node satisfy all of these claims together."""
    anywhere: list[core.PersistentVolume] = []
    groups: dict[bytes, list[core.PersistentVolume]] = {}
    keys = [f"{claim.metadata.namespace}/{claim.metadata.name}" for claim in unbound_claims]
    volume_lists = [view.by_index(claims.VOLUMES, CLAIM, key) for key in (FREE, *keys)]
    for entry in chain(*volume_lists):
        affinity = csi_migration.volume(entry.message).spec.nodeAffinity
        if affinity.HasField("required"):
            affinity_key = affinity.SerializeToString(deterministic=True)
            groups.setdefault(affinity_key, []).append(entry.message)
        else:
            anywhere.append(entry.message)
    if _volumes_suffice(unbound_claims, anywhere):
        return
    terms: list[core.NodeSelectorTerm] = []
    for affinity_key, group in groups.items():
        if _volumes_suffice(unbound_claims, [*group, *anywhere]):
            terms += core.VolumeNodeAffinity.FromString(affinity_key).required.nodeSelectorTerms
    yield NodeConstraint(tuple(terms), NO_VOLUMES)


def _volumes_suffice(
    claims: list[core.PersistentVolumeClaim], volumes: list[core.PersistentVolume]
) -> bool:
    """Return whether each of the claims can be matched with a different one of the volumes."""
    remaining = list(volumes)
    for claim in sorted(claims, key=matching.requested_bytes):
        chosen = matching.find_best_volume(claim, remaining)
        if chosen is None:
            return False
        remaining.remove(chosen)
    return True


def select_node(view: StorageView, binding: PodBinding) -> list[Intent]:
    """Return the writes that annotate a pod's unbound claims with its chosen node."""
    intents = []
    for key in binding.unbound_claims:
        entry = view.get(claims.CLAIMS, *key)
        if entry is None or claims.is_bound(entry.message):
            continue
        copy: core.PersistentVolumeClaim = entry.copy_message()
        copy.metadata.annotations[claims.SELECTED_NODE] = binding.node
        intents.append(Intent.update_of(entry, copy))
    return intents


def binding_progress(view: StorageView, binding: PodBinding) -> BindingProgress:
    """Return whether a pod's claims have been bound on the node chosen for it."""
    pod, node = view.get("pods", *binding.pod.key), view.get("nodes", "", binding.node)
    if pod is None or pod.message.metadata.uid != binding.pod.uid or node is None:
        return BindingProgress.LOST
    progress = BindingProgress.BOUND
    for key in binding.pod.shape.claims:
        entry = view.get(claims.CLAIMS, *key)
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            return BindingProgress.LOST
        claim = entry.message
        if claims.is_bound(claim):
            volume = _volume_of(view, claim)
            labels = dict(node.message.metadata.labels)
            if volume is None or not matching.matches_node_affinity(volume, labels, binding.node):
                return BindingProgress.LOST
            # The volume's driver may not have been known when the node was chosen.
            if not _has_driver(view, binding.node, volume):
                return BindingProgress.LOST
        elif claim.metadata.annotations.get(claims.SELECTED_NODE) == binding.node:
            progress = BindingProgress.IN_PROGRESS
        else:
            return BindingProgress.LOST
    return progress


def _has_driver(view: StorageView, node: str, volume: core.PersistentVolume) -> bool:
    driver, csi_node = volume.spec.persistentVolumeSource.csi.driver, view.get(csi.NODES, "", node)
    return not driver or (
        csi_node is not None and csi.find_node_driver(csi_node.message, driver) is not None
    )


class PendingVolumeBindings:
    """The pods that have a node and wait for their claims to be bound, indexed by pod and claim.

    They count against their nodes as if they were bound.
    """

    def __init__(self) -> None:
        self._by_pod: dict[PodKey, PodBinding] = {}
        self._by_claim: dict[ClaimKey, dict[PodKey, None]] = {}

    def __len__(self) -> int:
        return len(self._by_pod)

    def add(self, binding: PodBinding) -> None:
        """Add a pod that waits for its claims."""
        self._by_pod[binding.pod.key] = binding
        for claim in binding.pod.shape.claims:
            self._by_claim.setdefault(claim, {})[binding.pod.key] = None

    def remove(self, pod: PodKey) -> PodBinding | None:
        """Remove a pod, and return its binding if it was waiting."""
        binding = self._by_pod.pop(pod, None)
        if binding is None:
            return None
        for claim in binding.pod.shape.claims:
            multimaps.discard(self._by_claim, claim, pod)
        return binding

    def of_claim(self, claim: ClaimKey) -> list[PodBinding]:
        """Return the bindings of the pods that wait for a claim."""
        return [self._by_pod[pod] for pod in self._by_claim.get(claim, ())]
