"""What a project's images need of the cluster before a release: nodes, a namespace and pulls."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.core.v1.core_pb2 import Namespace, Node
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.images import images
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.api.rpc.v1.image_store_pb2 import NodePullRequest

if TYPE_CHECKING:
    from holdfast.applications.compose.reading import Tree
    from holdfast.applications.operations.client import ApplicationClient


async def pull(application: ApplicationClient, service: Tree, policy: str) -> PulledImage:
    """Get a service's `image` with a container's `imagePullPolicy`.

    Raises ApiError, with the reason NOT_FOUND if a node has tried in vain.
    """
    from holdfast.applications.compose import processes

    request = NodePullRequest(
        namespace=application.namespace,
        image=service["image"],
        policy=policy,
        architecture=processes.architecture_of(service),
    )
    pulled: PulledImage = await application.client.unary(
        f"/{images.SERVICE}/PullOnNodes",
        request,
        PulledImage.FromString,
        timeout_s=images.TRANSFER_S,
    )
    return pulled


async def create_namespace(application: ApplicationClient) -> None:
    """Create a project's namespace, which pulls and pushes need, if the user may."""
    namespace = Namespace()
    namespace.metadata.name = application.namespace
    with tolerating(Reason.ALREADY_EXISTS, Reason.FORBIDDEN):
        await application.client.create("namespaces", namespace)


async def list_nodes(application: ApplicationClient) -> list[Node]:
    """Return the nodes, or none if the user may not list them."""
    with tolerating(Reason.FORBIDDEN):
        return (await application.client.list("nodes")).objects
    return []
