"""The strategies of earlier releases, which ran the checks that are now admission plugins.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

from collections.abc import Sequence
from typing import Any

from holdfast.api import kinds
from holdfast.api.errors import Cause
from holdfast.control.registry import plugins, strategies
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies import namespaces, storage, workloads
from holdfast.control.store.commands import StoreWrite


def _plugins(new: Any) -> Sequence[plugins.AdmissionPlugin]:
    return plugins.for_resource(kinds.by_word(new.DESCRIPTOR.name).resource)


class _WithPlugins(strategies.Strategy):
    def keep_autoscaled_replicas(self, new: Any, old: Any, context: RequestContext) -> None:
        for plugin in _plugins(new):
            plugin.before_update(new, old, context)
        super().keep_autoscaled_replicas(new, old, context)

    def allocate(self, new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
        writes = super().allocate(new, old, context)
        for plugin in _plugins(new):
            plugin.mutate(new, old, context)
        return writes

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        for plugin in _plugins(new):
            plugin.validate(new, old, context)
        super().admit(new, old, context)

    def content_warnings(self, new: Any, _context: RequestContext) -> tuple[str, ...]:
        return tuple(text for plugin in _plugins(new) for text in plugin.warnings(new))

    def validate_status(self, new: Any, old: Any = None, _context: object = None) -> list[Cause]:
        checks = () if old is None else _plugins(new)
        return [cause for plugin in checks for cause in plugin.validate_status(new, old)]


class NamespaceStrategy(_WithPlugins, namespaces.CoreNamespaceStrategy):
    """Also guards template namespaces."""


class ClaimStrategy(_WithPlugins, storage.CoreClaimStrategy):
    """Also guards restores from backups."""


class WorkloadStrategy(_WithPlugins, workloads.CoreWorkloadStrategy):
    """Also checks rollouts, and keeps the configuration record and an objective's replicas."""


SecretStrategy = type(strategies.all_strategies()["secrets"])
ServiceCidrStrategy = type(strategies.all_strategies()["servicecidrs.networking.k8s.io"])
_BY_CORE_CLASS = {item.__bases__[-1]: item() for item in _WithPlugins.__subclasses__()}


def for_kind(kind: kinds.Kind) -> strategies.Strategy:
    """Return the strategy of a kind."""
    strategy = strategies.strategy_of(kind)
    return _BY_CORE_CLASS.get(type(strategy), strategy)
