"""What features add to the write path: strategies for their kinds, and plugins on other kinds.

A feature's module `admission` registers them. They are compiled in, like Kubernetes' admission
plugins, and so they also run in API workers and in `holdfast plan`. The webhooks and policies that
users configure are in the package `admission`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any, Protocol

from holdfast.api.feature_table import register_features
from holdfast.api.messages import ObjectView

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.errors import ApiError, Cause
    from holdfast.control.registry.commit_request import WriteBatch
    from holdfast.control.registry.drafts import RegistryView, RequestContext
    from holdfast.control.registry.intents import WriteResult
    from holdfast.control.registry.strategies.generic import Strategy


@dataclass(frozen=True, slots=True, kw_only=True)
class AdmissionPlugin:
    """A feature's steps in the writes of some resources. A step rejects by raising ApiError.

    `new`, `old` and `context` are as for a `Strategy`.
    """

    before_update: Callable[[Any, Any, RequestContext], None] = lambda *_: None
    """Takes `new`, `old` and `context`, and keeps what an update omits, before it is defaulted."""
    mutate: Callable[[Any, Any, RequestContext], None] = lambda *_: None
    """Takes `new`, `old` and `context`, and changes a defaulted object before it is validated."""
    admit_template: Callable[[str, Any, RequestContext], None] = lambda *_: None
    """Takes the resource, `new` and `context`, and runs instead of `mutate` for a template."""
    validate: Callable[[Any, Any, RequestContext], None] = lambda *_: None
    """Takes `new`, `old` and `context`, and checks a valid object before `Strategy.admit` does.

    It also checks the result of a write to the subresource `scale`.
    """
    annotate: Callable[[str, Any, Any, RequestContext], tuple[str, ...]] = lambda *_: ()
    """Takes the resource, `new`, `old` and `context`, maintains annotations, and returns warnings.

    It runs after a create is validated, but before an update is compared with the stored object.
    Of a new pod whose spec is known to be valid, it gets only the metadata.
    """
    annotate_status: Callable[[Any, Any, Any, RequestContext], bool] = lambda *_: False
    """Takes `new`, `old`, the sent object and `context` of a built-in kind's status update,
    maintains annotations, and returns whether it has changed any."""
    validate_status: Callable[[Any, Any], Sequence[Cause]] = lambda *_: ()
    """Takes `new` and `old`, and returns the field errors of a built-in kind's status update."""
    check_delete: Callable[[Any, RequestContext], None] = lambda *_: None
    """Takes `old` and `context`, and checks that the object may be deleted."""
    warnings: Callable[[Any], tuple[str, ...]] = lambda _: ()
    """Takes `new`, and returns the warnings that every writer of it gets."""
    mistakes: Callable[[Any], Iterable[str]] = lambda _: ()
    """Describes an object's mistakes. Users are warned of new ones, as of broken references."""
    has_stand_in: Callable[[ObjectView, str], bool] = lambda *_: False
    """Says whether a reference to this name works although there is no such object."""


class PodMutator(Protocol):
    """Changes the new pods of one commit, before their specs are looked up among the valid ones."""

    def apply(self, pod: Pod, namespace: str) -> Pod:
        """Return the pod itself, or a changed copy."""


class RequestWarner(Protocol):
    """Warns about the joint effect of a request's writes. It is created before they are made."""

    def add_warnings(self, results: list[WriteResult | ApiError]) -> None:
        """Add the warnings to the results."""


@dataclass(slots=True)
class AdmissionRegistry:
    """The argument of `register` in a feature's module `admission`."""

    strategies: dict[str, Strategy] = field(default_factory=dict)
    """The features' strategies, by resource."""
    plugins: dict[str, list[AdmissionPlugin]] = field(default_factory=dict)
    """The plugins of each resource, in the order in which they run."""
    pod_mutators: list[Callable[[RegistryView], PodMutator]] = field(default_factory=list)
    """Each is called once for each commit that creates pods."""
    request_warners: list[Callable[[WriteBatch], RequestWarner]] = field(default_factory=list)
    """Each is called once for each request."""

    def add_strategies(self, strategies: Mapping[str, Strategy]) -> None:
        """Add strategies by resource. One that replaces the core's must be a subclass of it."""
        assert self.strategies.keys().isdisjoint(strategies), "two features cannot share a strategy"
        self.strategies.update(strategies)

    def add_plugin(self, resources: Iterable[str], plugin: AdmissionPlugin) -> None:
        """Run a plugin on the writes of these resources.

        A new pod whose spec is known to be valid skips `mutate` and `validate`: use a `PodMutator`.
        """
        for resource in resources:
            self.plugins.setdefault(resource, []).append(plugin)


@cache
def registered() -> AdmissionRegistry:
    """Return what the features have registered."""
    return register_features("control", "admission", AdmissionRegistry())


@lru_cache(maxsize=256)
def for_resource(resource: str) -> Sequence[AdmissionPlugin]:
    """Return the plugins of a resource."""
    return registered().plugins.get(resource, ())


def validate(resource: str, new: Any, old: Any, context: RequestContext) -> None:
    """Run the `validate` step of a resource's plugins. Raises ApiError."""
    for plugin in for_resource(resource):
        plugin.validate(new, old, context)


def annotate(resource: str, new: Any, old: Any, context: RequestContext) -> tuple[str, ...]:
    """Run the `annotate` step of a resource's plugins, and return warnings. Raises ApiError."""
    texts: tuple[str, ...] = ()
    for plugin in for_resource(resource):
        texts += plugin.annotate(resource, new, old, context)
    return texts


def warnings(resource: str, new: Any) -> tuple[str, ...]:
    """Return the `warnings` of a resource's plugins."""
    texts: tuple[str, ...] = ()
    for plugin in for_resource(resource):
        texts += plugin.warnings(new)
    return texts
