"""The strategy of Events, which keeps the values of Secrets out of a node's warnings.

Other writers' Events are stored as they are, because a writer could otherwise test guesses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

import holdfast.control.registry.pod_secrets as pod_secrets
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite


class EventStrategy(Strategy):
    """Redacts the warnings that can quote a container, its runtime or a volume's driver."""

    def allocate(self, new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
        """Redact the message. Nothing is allocated."""
        if new.type != "Warning" or not context.caller.node:
            return []
        about, view = new.involvedObject, context.view
        if about.kind != "Pod" or not (about.fieldPath or new.reason.startswith("Failed")):
            return []
        if old is not None and pod_secrets.repeats(new.message, old.message):
            new.message = old.message
        else:
            pod = about.namespace, about.name
            new.message = pod_secrets.redact_report(new.message, context.caller.node, *pod, view)
        return []


STRATEGIES = {"events": EventStrategy()}
