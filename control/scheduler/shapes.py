"""Pod shapes: the scheduling requirements of a pod, shared by all pods that have the same ones.

A shape is an equivalence class of pods. The pods of one template have equal specs, so each spec is
parsed once, and specs that differ only in fields irrelevant to scheduling share a shape. Everything
that the scheduler caches about where pods fit is keyed by shape.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import requests, taints
from holdfast.api.objects.pods import runtime_options
from holdfast.api.objects.storage import claims, inline_volumes
from holdfast.api.values import names
from holdfast.control.scheduler import affinity_terms
from holdfast.control.scheduler.affinity_terms import PodTraits

if TYPE_CHECKING:
    from holdfast.api.meta.v1 import meta_pb2 as meta

Key = TypeVar("Key")

INTERNED_MAX = 4096
NEVER = "Never"
"""The `preemptionPolicy` of pods that never preempt others."""
EVERY_ADDRESS = "0.0.0.0"  # noqa: S104  # a host port on all addresses


ClaimKey = tuple[str, str]
"""The namespace and name of a PersistentVolumeClaim."""


class SchedulerHostPort(NamedTuple):
    """A host port that a pod needs."""

    protocol: str
    number: int
    address: str
    """The host IP, or `EVERY_ADDRESS`."""

    def clashes(self, other: SchedulerHostPort) -> bool:
        """Return whether the two ports cannot be used on the same node."""
        return self[:2] == other[:2] and (
            self.address == other.address or EVERY_ADDRESS in (self.address, other.address)
        )


@dataclass(frozen=True, slots=True, eq=False)
class PodShape:
    """A set of scheduling requirements. Shapes are interned and compared by identity."""

    requests: dict[str, int]
    """The requests by resource, in the units of `objects.requests`."""
    ports: tuple[SchedulerHostPort, ...]
    spec: core.PodSpec
    """Only those fields of the pods' spec that scheduling reads."""
    owner: str
    """The uid of the controlling owner, whose pods are spread over nodes, or ""."""
    mounts: bool = False
    """Whether the pods use PersistentVolumeClaims."""
    claims: tuple[ClaimKey, ...] = ()
    """The claims that they use. Pods with other claims have another shape."""
    drivers: tuple[str, ...] = ()
    """The CSI drivers of the volumes that have no claim."""
    fills_volumes: bool = False
    """Whether the node's agent must have `volume_fills.FEATURE`."""
    has_pod_affinity: bool = False
    """Whether the pods have pod affinity, anti-affinity or topology spread constraints."""
    traits: PodTraits | None = None
    """The pods' namespace and labels if inter-pod rules apply to them, and None otherwise."""
    plain: PodShape | None = None
    """The same shape without traits, if this one has them."""

    @property
    def priority(self) -> int:
        """Return the pods' priority. Pods with a higher one are tried first."""
        return self.spec.priority

    @property
    def preempts(self) -> bool:
        """Return whether the pods may preempt pods of lower priority."""
        return self.spec.preemptionPolicy != NEVER

    @property
    def needs_volumes(self) -> bool:
        """Return whether volumes constrain the pods' placement."""
        return bool(self.claims or self.drivers)

    @property
    def selects_nodes(self) -> bool:
        """Return whether the pods have a node selector or node affinity."""
        return bool(self.spec.nodeSelector) or self.spec.affinity.HasField("nodeAffinity")


class ShapeCache:
    """Interns shapes, and keeps the `INTERNED_MAX` most recently used ones."""

    def __init__(self) -> None:
        self._by_spec: OrderedDict[tuple[str, bytes], PodShape] = OrderedDict()
        self._by_requirements: OrderedDict[tuple[str, bytes], PodShape] = OrderedDict()
        self._by_claims: OrderedDict[tuple[PodShape, tuple[ClaimKey, ...]], PodShape] = (
            OrderedDict()
        )
        self._by_reserved_resources: OrderedDict[
            tuple[PodShape, tuple[tuple[str, int], ...]], PodShape
        ] = OrderedDict()
        self._with_fills: OrderedDict[PodShape, PodShape] = OrderedDict()
        self._by_traits: OrderedDict[tuple[PodShape, PodTraits], PodShape] = OrderedDict()

    def of(self, pod: core.Pod, owner: str) -> PodShape:
        """Return a pod's shape. `owner` is the uid of its controlling owner, or "".

        Raises `quantity.QuantityError` for an invalid request.
        """
        spec = pod.spec
        if spec.nodeName:
            spec = core.PodSpec()
            spec.CopyFrom(pod.spec)
            spec.ClearField("nodeName")
        key = (owner, spec.SerializeToString(deterministic=True))
        shape = self._by_spec.pop(key, None) or self._read(pod, owner)
        _remember(self._by_spec, key, shape)
        if runtime_options.fills_volumes(pod):
            variant = self._with_fills.pop(shape, None)
            variant = variant or replace(shape, fills_volumes=True)
            _remember(self._with_fills, shape, variant)
            shape = variant
        if shape.mounts:
            shape = self._with_claims(shape, pod)
        return self._with_reserved_resources(shape, pod) if was_changed(pod) else shape

    def with_traits(self, shape: PodShape, traits: PodTraits) -> PodShape:
        """Return the variant of a shape for pods with these traits, for inter-pod rules."""
        base_shape = shape.plain or shape
        key = (base_shape, traits)
        variant = self._by_traits.pop(key, None) or replace(
            base_shape, traits=traits, plain=base_shape
        )
        _remember(self._by_traits, key, variant)
        return variant

    def _with_claims(self, shape: PodShape, pod: core.Pod) -> PodShape:
        namespace = pod.metadata.namespace
        claim_keys = tuple((namespace, name) for name in claims.used_by(pod))
        key = (shape, claim_keys)
        variant = self._by_claims.pop(key, None) or replace(shape, claims=claim_keys)
        _remember(self._by_claims, key, variant)
        return variant

    def _with_reserved_resources(self, shape: PodShape, pod: core.Pod) -> PodShape:
        """Return the shape with the pod's reserved resources, which a resize can make larger."""
        amounts = {name: amount for name, amount in requests.reserved(pod).items() if amount}
        if amounts == shape.requests:
            return shape
        key = (shape, tuple(sorted(amounts.items())))
        variant = self._by_reserved_resources.pop(key, None) or replace(shape, requests=amounts)
        _remember(self._by_reserved_resources, key, variant)
        return variant

    def _read(self, pod: core.Pod, owner: str) -> PodShape:
        """Parse a pod's spec, and return the interned shape for its requirements."""
        trimmed = _scheduling_spec(pod.spec)
        key = (owner, trimmed.SerializeToString(deterministic=True))
        shape = self._by_requirements.pop(key, None) or _build_shape(pod, trimmed, owner)
        _remember(self._by_requirements, key, shape)
        return shape


def was_changed(pod: core.Pod) -> bool:
    """Return whether a bound pod's spec may have changed since it was bound."""
    return pod.metadata.generation > 1 and bool(pod.spec.nodeName)


def _remember(cache: OrderedDict[Key, PodShape], key: Key, shape: PodShape) -> None:
    """Insert a shape into an LRU cache, evicting the oldest entry if the cache is full."""
    cache[key] = shape
    if len(cache) > INTERNED_MAX:
        cache.popitem(last=False)


def _scheduling_spec(spec: core.PodSpec) -> core.PodSpec:
    """Return a copy of the spec with only the fields that affect scheduling."""
    trimmed = core.PodSpec(overhead=spec.overhead)
    if spec.priority:
        trimmed.priority = spec.priority
    if spec.preemptionPolicy == NEVER:
        trimmed.preemptionPolicy = NEVER
    trimmed.tolerations.MergeFrom(spec.tolerations)
    trimmed.nodeSelector.MergeFrom(spec.nodeSelector)
    if spec.HasField("affinity"):
        trimmed.affinity.CopyFrom(spec.affinity)
    trimmed.topologySpreadConstraints.MergeFrom(spec.topologySpreadConstraints)
    if spec.HasField("resources"):
        trimmed.resources.SetInParent()
        trimmed.resources.requests.MergeFrom(spec.resources.requests)
    for container in spec.containers:
        _copy_container(trimmed.containers.add(), container, ports=True)
    for container in spec.initContainers:
        _copy_container(
            trimmed.initContainers.add(), container, ports=requests.is_sidecar(container)
        )
    for volume in spec.volumes:
        if claims.is_claim(volume):
            trimmed.volumes.add().CopyFrom(volume)
        elif driver := inline_volumes.driver_of(volume):
            trimmed.volumes.add().volumeSource.csi.driver = driver
    return trimmed


def _copy_container(trimmed: core.Container, container: core.Container, *, ports: bool) -> None:
    trimmed.image = names.image_name(container.image)
    trimmed.resources.requests.MergeFrom(container.resources.requests)
    if container.restartPolicy:
        trimmed.restartPolicy = container.restartPolicy
    if not ports:
        return
    for port in container.ports:
        if port.hostPort:
            trimmed.ports.add(protocol=port.protocol, hostPort=port.hostPort, hostIP=port.hostIP)


def _build_shape(pod: core.Pod, trimmed: core.PodSpec, owner: str) -> PodShape:
    requested = {name: amount for name, amount in requests.of_pod(pod).items() if amount}
    ports = tuple(
        SchedulerHostPort(port.protocol or "TCP", port.hostPort, port.hostIP or EVERY_ADDRESS)
        for container in (*trimmed.initContainers, *trimmed.containers)
        for port in container.ports
    )
    # As in Kubernetes, every pod that is not BestEffort tolerates memory pressure.
    if requests.qos_class(core.Pod(spec=trimmed)) != "BestEffort":
        trimmed.tolerations.add(key=taints.PRESSURE_TAINTS["MemoryPressure"], operator="Exists")
    drivers = {volume.volumeSource.csi.driver: None for volume in trimmed.volumes}
    drivers.pop("", None)
    mounts = any(map(claims.is_claim, trimmed.volumes))
    return PodShape(
        requested,
        ports,
        trimmed,
        owner,
        mounts,
        drivers=tuple(drivers),
        has_pod_affinity=affinity_terms.has_pod_affinity(trimmed),
    )


def allocatable(node: core.Node) -> dict[str, int]:
    """Return a node's allocatable resources, in the units of `objects.requests`.

    If the node reports none, its capacity is used.
    """
    quantities: dict[str, meta.Quantity] = dict(node.status.allocatable or node.status.capacity)
    return requests.amounts(quantities)
