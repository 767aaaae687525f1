"""An in-memory cluster with a ClusterNetwork, whose nodes write what agents and proxies write."""

from __future__ import annotations

import base64
from hashlib import sha256
from typing import Any

from holdfast.api.core.v1.core_pb2 import Node
from holdfast.api.errors import ApiError
from holdfast.api.features.network.cluster_network import KEY
from holdfast.api.identity import Identity, for_controller, for_node
from holdfast.api.objects import node_network
from holdfast.api.objects.network_probes import FEATURE
from holdfast.api.objects.node_network import NODE_FEATURE, REPORT, NetworkReport
from holdfast.control.features.network.encryption import EncryptionController
from holdfast.control.features.network.lockout import LockoutController
from holdfast.control.features.network.pool import PoolProblemController
from holdfast.control.features.network.setup import create_network
from holdfast.control.registry import Intent, IntentVerb, WriteResult
from tests.support.world import ADMIN, World

LEADER = for_controller("test")
PUBLIC = "5.6.7.8"


def key_of(name: str) -> str:
    return base64.b64encode(sha256(name.encode()).digest()).decode()


class NetworkWorld(World):
    """A cluster that runs only the controllers of the network."""

    async def boot(self) -> NetworkWorld:
        await super().boot()
        await create_network(self.registry, self.cache)
        self.writer = LEADER
        await self.new_leader()
        return self

    async def new_leader(self) -> None:
        self.start(EncryptionController(), LockoutController(), PoolProblemController())
        await self.run()

    async def run(self, seconds: float = 0) -> None:
        """Reconcile until nothing is left to do, before and after some time passes."""
        for passed in (0, seconds):
            self.now += passed
            for (index, key), due_at in list(self.requeue_at.items()):
                if due_at <= self.now:
                    self._keys[index][key] = None
            for _ in range(200):
                if not await self.step():
                    break
            else:
                raise AssertionError("the controllers do not come to rest")

    async def send(self, intent: Intent, caller: Identity = ADMIN) -> WriteResult:
        (result,) = await self.registry.commit([intent], caller)
        if isinstance(result, ApiError):
            raise result
        return result

    @property
    def network(self) -> Any:
        return self.cache.get(*KEY).message

    async def configure(self, **fields: object) -> WriteResult:
        entry = self.cache.get(*KEY)
        changed = entry.copy_message()
        changed.spec.MergeFrom(type(changed.spec)(**fields))
        result = await self.send(Intent.update_of(entry, changed))
        await self.run()
        return result

    async def join(self, name: str, address: str = "10.0.0.1", **options: Any) -> None:
        await self.send(Intent(IntentVerb.CREATE, "nodes", "", name, Node()), for_node(name))
        await self.post_status(name, address, **options)

    async def post_status(
        self,
        name: str,
        address: str = "10.0.0.1",
        ready: str = "True",
        *,
        is_hollow: bool = False,
    ) -> None:
        node = Node()
        node.status.addresses.add(type="InternalIP", address=address)
        node.status.conditions.add(type="Ready", status=ready)
        if not is_hollow:
            node.status.conditions.add(type="NetworkUnavailable", status="False")
            node.status.declaredFeatures.extend([NODE_FEATURE, FEATURE])
        await self.send(
            Intent(IntentVerb.UPDATE, "nodes", "", name, node, "status"), for_node(name)
        )

    def annotations(self, name: str) -> dict[str, str]:
        return dict(self.cache.get("nodes", "", name).message.metadata.annotations)

    async def annotate(
        self, name: str, values: dict[str, str], caller: Identity = LEADER, subresource: str = ""
    ) -> WriteResult:
        """Change some annotations of a Node, and remove those with an empty value."""
        entry = self.cache.get("nodes", "", name)
        node, values = entry.copy_message(), self.annotations(name) | values
        node.metadata.ClearField("annotations")
        node.metadata.annotations.update({key: text for key, text in values.items() if text})
        return await self.send(Intent.update_of(entry, node, subresource), caller)

    async def publish(self, *names: str, **fields: Any) -> None:
        """Have these nodes report that they have done as they were told."""
        for name in names:
            stage = node_network.stage_of(self.annotations(name))
            rotation = self.annotations(name).get(node_network.KEY_ROTATION, "")
            done = {"stage": stage, "public_key": key_of(name + rotation), "rotation": rotation}
            report = NetworkReport(**(done if stage else {}) | fields)
            await self.annotate(name, {REPORT: report.encode()}, for_node(name), "status")

    def stages(self) -> str:
        """Return the number of each node's stage, in the order of their names."""
        names = [entry.key.name for entry in self.cache.list("nodes")]
        return "".join(str(int(node_network.stage_of(self.annotations(name)))) for name in names)

    async def follow(self, *names: str, seconds: float = 2) -> list[str]:
        """Let these nodes report three times, and return the stages that they were given."""
        seen = []
        for _ in range(3):
            await self.new_leader()
            seen.append(self.stages())
            await self.publish(*names)
            await self.run(seconds)
        return seen


async def two_nodes(*, encrypted: bool = False) -> NetworkWorld:
    world = await NetworkWorld().boot()
    await world.join("a")
    await world.join("b")
    if encrypted:
        await world.configure(encryption="WireGuard")
        await world.follow("a", "b")
    await world.run()
    return world
