"""The server-side behaviour of each kind during a write, as subclasses of `Strategy`.

A strategy holds what needs the cluster's state or the caller's identity. Defaulting and validation
that need only the object belong to the kind's declaration in `holdfast.api.builtin`.

Every module of this package is imported here. A module registers its strategies in a dictionary
`STRATEGIES`, keyed by resource. Features add theirs through `plugins`. All other kinds use the
generic `Strategy`.

Pure package: no I/O, clock or randomness.
"""

from __future__ import annotations

import pkgutil
from functools import cache
from importlib import import_module

import holdfast.control.registry.plugins as plugins
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.kinds.table import declaration_of
from holdfast.control.registry.strategies.crds import CustomResourceStrategy
from holdfast.control.registry.strategies.generic import Strategy

__all__ = ["Strategy", "all_strategies", "has_addresses", "strategy_of"]


@cache
def all_strategies() -> dict[str, Strategy]:
    """Import the strategies of the core and of all features, and return them by resource."""
    strategies: dict[str, Strategy] = {}
    for module in pkgutil.walk_packages(__path__, f"{__name__}."):
        for resource, strategy in vars(import_module(module.name)).get("STRATEGIES", {}).items():
            assert declaration_of(resource), f"{module.name}: {resource} is not a built-in resource"
            assert resource not in strategies, f"{module.name}: {resource} already has a strategy"
            strategies[resource] = strategy
    for resource, strategy in plugins.registered().strategies.items():
        base = type(strategies.get(resource, _GENERIC))
        assert declaration_of(resource), f"{resource} is not a built-in resource"
        assert isinstance(strategy, base), f"the strategy of {resource} must extend {base.__name__}"
        strategies[resource] = strategy
    return strategies


_GENERIC = Strategy()


def strategy_of(kind: Kind) -> Strategy:
    """Return the strategy of a kind."""
    if isinstance(kind, CustomKind):
        return CustomResourceStrategy(kind)
    return all_strategies().get(kind.resource, _GENERIC)


def has_addresses(resource: str) -> bool:
    """Return whether writes of a resource can allocate ClusterIPs, node ports or pod CIDRs."""
    return all_strategies().get(resource, _GENERIC).has_addresses
