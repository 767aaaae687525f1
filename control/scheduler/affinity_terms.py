"""Parses a pod's inter-pod rules: affinity, anti-affinity and topology spread constraints.

The caller caches the result, so that pods with the same namespace and the same scheduling
requirements are parsed once and share the parsed values.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import selectors
from holdfast.api.objects import labels
from holdfast.api.selectors import NOTHING, LabelSelector

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

REQUIRED_WEIGHT = 1
"""The score weight with which a scheduled pod's required affinity attracts matching pods."""


class PodTraits(NamedTuple):
    """The properties of a pod that other pods' affinity terms and spread constraints can match."""

    namespace: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    terminating: bool = False


NO_TRAITS = PodTraits()


def traits_of(pod: core.Pod) -> PodTraits:
    """Return a pod's traits."""
    metadata = pod.metadata
    return PodTraits(
        metadata.namespace, labels.pairs(metadata.labels), metadata.HasField("deletionTimestamp")
    )


def cached_traits(entry: CacheEntry) -> PodTraits:
    """Return the traits of a cached pod. The pods of a workload share one instance."""
    return _shared_traits(entry.key.namespace, entry.labels.pairs, entry.is_deleting)


_shared_traits = lru_cache(maxsize=64)(PodTraits)


class PeerSelector(NamedTuple):
    """Selects the pods that a term or constraint refers to."""

    selector: LabelSelector
    namespaces: frozenset[str]
    """The namespaces that are selected by name."""
    namespace_selector: LabelSelector = NOTHING
    """Selects further namespaces by their labels."""
    excludes_terminating: bool = False
    """Whether terminating pods are excluded."""


class AffinityTerm(NamedTuple):
    """Attracts a pod to, or repels it from, the topology domains in which certain pods run."""

    key: str
    """The topology key."""
    peers: tuple[PeerSelector, ...]
    """A pod must match all of these selectors to count."""
    weight: int = 0
    """The weight of a preference. It is negative for anti-affinity."""


class SpreadConstraint(NamedTuple):
    """A topology spread constraint."""

    key: str
    """The topology key."""
    peers: tuple[PeerSelector, ...]
    skew: int
    """`maxSkew`: how many more pods a domain may have than the emptiest one."""
    domains: int
    """`minDomains`: with fewer domains than this, the emptiest one counts as having 0 pods."""
    honors_affinity: bool
    """Whether only the nodes that the pod's node affinity allows are counted."""
    honors_taints: bool
    """Whether only the nodes whose taints the pod tolerates are counted."""


class AffinityTerms(NamedTuple):
    """All inter-pod rules of one pod."""

    affinity: tuple[AffinityTerm, ...] = ()
    """Required affinity. As in Kubernetes, only pods that match every term's selector count."""
    anti_affinity: tuple[AffinityTerm, ...] = ()
    """Required anti-affinity."""
    preferences: tuple[AffinityTerm, ...] = ()
    """Preferred affinity and anti-affinity."""
    hard: tuple[SpreadConstraint, ...] = ()
    """The spread constraints with DoNotSchedule."""
    soft: tuple[SpreadConstraint, ...] = ()
    """The spread constraints with ScheduleAnyway."""


def has_pod_affinity(spec: core.PodSpec) -> bool:
    """Return whether a pod has pod affinity, anti-affinity or topology spread constraints."""
    affinity = spec.affinity
    return (
        affinity.HasField("podAffinity")
        or affinity.HasField("podAntiAffinity")
        or len(spec.topologySpreadConstraints) > 0
    )


def parse(spec: core.PodSpec, namespace: str) -> AffinityTerms:
    """Parse the inter-pod rules of a pod in a namespace."""
    pod_affinity, pod_anti_affinity = spec.affinity.podAffinity, spec.affinity.podAntiAffinity
    attracting = pod_affinity.requiredDuringSchedulingIgnoredDuringExecution
    repelling = pod_anti_affinity.requiredDuringSchedulingIgnoredDuringExecution
    affinity_peers = tuple(_peers(term, namespace) for term in attracting)
    preferences = [
        AffinityTerm(
            preference.podAffinityTerm.topologyKey,
            (_peers(preference.podAffinityTerm, namespace),),
            sign * preference.weight,
        )
        for sign, rules in ((1, pod_affinity), (-1, pod_anti_affinity))
        for preference in rules.preferredDuringSchedulingIgnoredDuringExecution
    ]
    return AffinityTerms(
        tuple(AffinityTerm(term.topologyKey, affinity_peers) for term in attracting),
        tuple(AffinityTerm(term.topologyKey, (_peers(term, namespace),)) for term in repelling),
        tuple(preferences),
        tuple(_spreads(spec, namespace, "DoNotSchedule")),
        tuple(_spreads(spec, namespace, "ScheduleAnyway")),
    )


def preferences_of_existing(terms: AffinityTerms) -> Iterable[AffinityTerm]:
    """Yield the terms with which a scheduled pod affects the scores of incoming pods."""
    yield from terms.preferences
    for index, term in enumerate(terms.affinity):
        yield AffinityTerm(term.key, (term.peers[index],), REQUIRED_WEIGHT)


def _peers(term: core.PodAffinityTerm, namespace: str) -> PeerSelector:
    namespace_selector = NOTHING
    if term.HasField("namespaceSelector"):
        namespace_selector = selectors.from_message(term.namespaceSelector)
    namespaces = frozenset(term.namespaces)
    if not namespaces and not term.HasField("namespaceSelector"):
        namespaces = frozenset((namespace,))
    return PeerSelector(_selector(term), namespaces, namespace_selector)


def _selector(rule: core.PodAffinityTerm | core.TopologySpreadConstraint) -> LabelSelector:
    return selectors.from_message(rule.labelSelector if rule.HasField("labelSelector") else None)


def _spreads(spec: core.PodSpec, namespace: str, action: str) -> Iterable[SpreadConstraint]:
    for constraint in spec.topologySpreadConstraints:
        if constraint.whenUnsatisfiable != action:
            continue
        selector = _selector(constraint)
        if selector.empty:
            selector = NOTHING  # as in Kubernetes, an empty selector counts no pods
        yield SpreadConstraint(
            constraint.topologyKey,
            (PeerSelector(selector, frozenset((namespace,)), excludes_terminating=True),),
            constraint.maxSkew,
            constraint.minDomains or 1,
            constraint.nodeAffinityPolicy != "Ignore",
            constraint.nodeTaintsPolicy == "Honor",
        )
