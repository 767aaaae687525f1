"""What a feature that builds on the federation provides, and what it receives from the leader."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.features.federation.peers import Peers
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry


@dataclass(frozen=True)
class FederationContext:
    """The dependencies of a feature, for one leader term and one membership."""

    cache: Cache
    registry: Registry
    recorder: EventRecorder
    clock: Callable[[], float]
    """Returns Unix seconds."""
    term: int
    """The leader's term. Pass it to every commit."""
    peers: Peers


@dataclass(frozen=True)
class FederationFeature:
    """Work that the leader does while its cluster is a member of a federation."""

    name: str
    run: Callable[[FederationContext], Coroutine[Any, Any, None]]
    """Runs until the term or the membership ends. If it fails, the error is logged and it starts
    again, so that bad data from another cluster cannot stop this control node."""
    clean_up: Callable[[FederationContext], Coroutine[Any, Any, None]] | None = None
    """Removes what only makes sense in a federation, but no workload, after the cluster has left or
    was removed. `run` has ended by then, and the peers' clients must not be used. It is repeated,
    also by the next leader, until it returns."""
