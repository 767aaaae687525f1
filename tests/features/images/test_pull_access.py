"""A node may read a stored image without a pod only while it has been asked to pull that (I9)."""

import asyncio
from types import SimpleNamespace

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images, oci
from holdfast.api.identity import Identity, for_node
from holdfast.api.rpc.v1.image_pulls_pb2 import ImagePullRequest
from holdfast.api.rpc.v1.image_store_pb2 import PodImageRequest
from holdfast.control.features.images.service import ImageStoreService
from holdfast.control.sessions.image_pulls import SessionNodeImages
from tests.support.world import World

IMAGE = "holdfast.internal/web:1"


class SilentNodes:
    """Nodes that have a ticket until `timed_out` is set, and never dial."""

    def __init__(self):
        self.sent, self.timed_out = asyncio.Event(), asyncio.Event()

    async def open(self, _node, _ticket):
        self.sent.set()
        await self.timed_out.wait()
        raise ApiError(Reason.TIMEOUT, "it did not dial")


async def test_a_pull_opens_one_image_to_one_node():
    world, nodes = await World().boot(), SilentNodes()
    blobs = [{"digest": f"sha256:{'1' * 64}", "size": 1, "mediaType": oci.MANIFEST}]
    metadata = {"namespace": "default", "name": images.object_name(IMAGE)}
    await world.create(
        images.RESOURCE, {"metadata": metadata, "spec": {"image": IMAGE, "blobs": blobs}}
    )
    manager = SimpleNamespace(cache=world.cache, node_images=SessionNodeImages(nodes))
    service = ImageStoreService(SimpleNamespace(manager=manager, blobs=None))

    async def may_read(caller, namespace="default", image=IMAGE):
        try:
            return bool(
                await service._resolve(PodImageRequest(namespace=namespace, image=image), caller)
            )
        except ApiError as error:
            return error.reason is not Reason.FORBIDDEN

    request = ImagePullRequest(namespace="default", image=IMAGE)
    pull = asyncio.create_task(manager.node_images.pull("a", request))
    await nodes.sent.wait()
    assert await may_read(for_node("a"))
    assert not await may_read(for_node("b")) and not await may_read(Identity("a"))
    assert not await may_read(for_node("a"), "other")
    assert not await may_read(for_node("a"), image="holdfast.internal/web:2")
    nodes.timed_out.set()
    with pytest.raises(ApiError) as raised:
        await pull
    assert raised.value.reason is Reason.UNAVAILABLE
    assert not await may_read(for_node("a"))
