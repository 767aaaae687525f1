"""The admission of ExportedServices.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.multicluster import EXPORTED_SERVICES
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store import formats


class ExportedServiceStrategy(Strategy):
    """Keeps ExportedServices out of a store that older control nodes still read."""

    def admit(self, _new: Any, old: Any, context: RequestContext) -> None:
        if old is None and formats.in_view(context.view) < formats.DATA_PROTECTION:
            message = (
                "ExportedServices are unavailable until the cluster writes data format "
                f"{formats.DATA_PROTECTION}, ten minutes after the last control node is upgraded "
                "to this release"
            )
            raise ApiError(Reason.FORBIDDEN, message, EXPORTED_SERVICES)


STRATEGIES = {EXPORTED_SERVICES: ExportedServiceStrategy()}
