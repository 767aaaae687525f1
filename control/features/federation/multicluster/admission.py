"""The admission of ExportedServices.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation.multicluster import EXPORTED_SERVICES
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy


class ExportedServiceStrategy(Strategy):
    """Lets only controllers create ExportedServices, which they do only in a federation."""

    checks_permissions = True

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        if old is None and not context.caller.is_controller:
            message = "Holdfast creates ExportedServices; create a ServiceExport instead"
            raise ApiError(Reason.FORBIDDEN, message, EXPORTED_SERVICES, new.metadata.name)


STRATEGIES = {EXPORTED_SERVICES: ExportedServiceStrategy()}
