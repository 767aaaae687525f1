"""Adds the image store to a control node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.control.features.images.component import ImageComponent
from holdfast.control.features.images.service import ImageStoreService
from holdfast.control.manager import Component
from holdfast.system.process import imports

if TYPE_CHECKING:
    from holdfast.control.cluster.manager import ControlManager
    from holdfast.control.rest.handler import BodyReader, HandlerDependencies
    from holdfast.control.rest.messages import RestRequest, RestResponse


def register(manager: ControlManager) -> None:
    """Add the components, the gRPC service and the distribution API."""
    component, hooks = manager.shared(ImageComponent), manager.hooks

    async def serve(
        deps: HandlerDependencies, request: RestRequest, read: BodyReader
    ) -> RestResponse:
        await imports.preload(f"{__package__}.distribution")
        from holdfast.control.features.images import distribution

        return await distribution.serve(component, deps, request, read)

    hooks.components.append(Component("image-store", run=component.run, stop=component.stop))
    hooks.leader_components["images"] = component.lead
    hooks.services.append(ImageStoreService(component).handlers)
    hooks.http_mounts["/v2/"] = serve
