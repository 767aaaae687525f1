"""The control node's records of what happened: change history, usage history and traces.

`control.main` builds them here, passes them to the servers, and starts their components.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.control.cache import Cache
from holdfast.control.config import ControlConfig
from holdfast.control.features.changes.recorder import ChangeRecorder
from holdfast.control.features.tracing.exporter import SpanExporter
from holdfast.control.features.tracing.tracer import ChangeTracer
from holdfast.control.features.usage.ledger import UsageLedger
from holdfast.control.manager import Component
from holdfast.control.registry import Registry
from holdfast.control.sessions.sessions import NodeSessions

if TYPE_CHECKING:
    from random import Random


class Observability:
    """The recorders of one control node. `usage`, `spans` and `tracer` are None if disabled."""

    def __init__(
        self, config: ControlConfig, cache: Cache, clock: Callable[[], float], rng: Random
    ) -> None:
        self._config = config
        self._cache = cache
        self._clock = clock
        self._rng = rng
        self.changes = ChangeRecorder(
            cache, clock, config.change_history_hours * 3600, config.change_history_mib << 20
        )
        self.usage = UsageLedger(clock) if config.usage_history else None
        self.spans = SpanExporter(config.collector, rng.random) if config.collector else None
        self.tracer: ChangeTracer | None = None

    def attach(self, registry: Registry, sessions: NodeSessions) -> list[Component]:
        """Observe the writes and the nodes' reports, and return the components to start."""
        registry.observers.append(self.changes.observe)
        components = [Component("change-history", run=self.changes.run, needs_leadership=True)]
        if self.usage:
            components.append(self.usage.component(self._cache, self._config.data_dir))
        if spans := self.spans:
            components.append(Component("span-exporter", run=lambda _: spans.run()))
        if self._config.tracing:
            tracer = self.tracer = sessions.progress = ChangeTracer(
                self._cache, self._clock, self._rng.getrandbits, sessions.proxies_revision, spans
            )
            registry.observers.append(tracer.on_commit)
            components.append(Component("tracer", run=tracer.lead, needs_leadership=True))
        return components
