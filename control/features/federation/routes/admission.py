"""The admission of PeerNodes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import peer_nodes
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store import formats


class PeerNodeStrategy(Strategy):
    """Keeps PeerNodes out of a store that older control nodes still read."""

    def admit(self, _new: Any, old: Any, context: RequestContext) -> None:
        if old is None and formats.in_view(context.view) < formats.DATA_PROTECTION:
            message = f"PeerNodes are unavailable {formats.until(formats.DATA_PROTECTION)}"
            raise ApiError(Reason.FORBIDDEN, message, peer_nodes.RESOURCE)


STRATEGIES = {peer_nodes.RESOURCE: PeerNodeStrategy()}
