"""A shop on three nodes, whose pods and volumes are where a test puts them."""

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.storagepool import pools
from holdfast.api.identity import for_controller
from holdfast.api.objects.storage import claims, replicated
from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.control.controllers.csi import CsiProvisioner
from holdfast.control.controllers.endpointslice.controller import EndpointSliceController
from holdfast.control.controllers.machine_ports import MachinePortController
from holdfast.control.controllers.persistentvolume import ClaimBinder
from holdfast.control.controllers.port_homes import PortHomeController
from holdfast.control.registry import Intent, IntentVerb
from tests.applications.world_client import report_service
from tests.support.fake_csi_driver import FakeCsiDriver, register
from tests.support.releases import NAME, Shop, describe
from tests.support.volumes import storage_class
from tests.support.world import ADMIN

NODES = ("n1", "n2", "n3")


class ShopOnMachines(Shop):
    """Its pods start on n1."""

    def controllers(self):
        ports = EndpointSliceController(), MachinePortController(), PortHomeController()
        return [*super().controllers(), ClaimBinder(), CsiProvisioner(), *ports]

    @classmethod
    async def create(cls, seed=1, nodes=NODES):
        def equip(node):
            node.status.declaredFeatures.append(pools.NODE_FEATURE)
            node.status.addresses.add(type="InternalIP", address=f"192.0.2.{name[1:]}")
            for resource, amount in (("cpu", "2"), ("pods", "20")):
                node.status.allocatable.get_or_create(resource).string = amount

        shop = await super().create(seed)
        for name in nodes:
            if name != "n1":
                await shop.world.node(name)
            await shop.world.change("nodes", name, equip, "status")
        return shop

    async def release(self, services, **sections):
        await self.deploy(describe(services, **sections))
        result = await self.finish()
        assert result.phase in ("Succeeded", "Unchanged"), result.message
        return result

    async def add_pool(self, can_stop=True):
        def report(pool):
            pool.status.phase, pool.status.data.availableBytes = "Healthy", 100 << 30
            for disk in pool.spec.disks:
                pool.status.disks.add(disk=disk)
                pool.status.nodes.add(name=disk.node, okToStop=can_stop)

        world = self.world
        world.drivers = FakeCsiDriver(name=replicated.DRIVER)
        for name in NODES:
            await register(world, name, name=replicated.DRIVER)
        tree = storage_class(replicated.CLASS, replicated.DRIVER, volumeBindingMode="Immediate")
        await world.create(claims.CLASSES, tree)
        disks = [{"name": name, "node": name, "size": "10Gi"} for name in NODES]
        pool = {"metadata": {"name": replicated.POOL_NAME}, "spec": {"disks": disks}}
        await world.create(replicated.POOLS, pool)
        entry = world.cache.get(*replicated.POOL_KEY)
        report(changed := entry.copy_message())
        write = Intent.update_of(entry, changed, "status")
        await world.registry.commit([write], for_controller("storage-pool"))

    async def move_pod(self, service, node):
        """Replace one of a service's pods on n1 with one on another node."""
        world = self.world
        old = next(pod for pod in self.pods(service) if pod.spec.nodeName == "n1")
        await world.delete("pods", old.metadata.name, grace_period_s=0)
        await world.settle(agents=False)
        (new,) = (pod.metadata.name for pod in self.pods(service) if not pod.spec.nodeName)
        bound = core.Pod(spec=core.PodSpec(nodeName=node))
        await world.do(Intent(IntentVerb.UPDATE, "pods", "default", new, bound, "binding"))
        await world.settle()

    async def report(self, voters=(), caller=ADMIN):
        parts = wire.REPORT_MACHINES, wire.REPORT_VOLUMES, wire.REPORT_HOSTS
        request = wire.ApplicationReportRequest(
            namespace="default", name=NAME, layout="Project", parts=parts
        )
        return await report_service(self.world, voters=voters).report(request, caller)
