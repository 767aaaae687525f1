"""A published port keeps its address, whatever becomes of the pods behind it."""

from __future__ import annotations

from typing import Any

import numpy as np
import pytest

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.identity import for_node
from holdfast.api.objects import connection_holds, machine_ports, port_grants, readiness, taints
from holdfast.api.objects.node_network import REPORT, NetworkReport
from holdfast.applications.commands.releases.release_text import plan_lines
from holdfast.applications.model import port_addresses
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.endpointslice.controller import EndpointSliceController
from holdfast.control.controllers.machine_ports import MachinePortController
from holdfast.control.controllers.port_homes import PortHomeController
from holdfast.control.controllers.reconcile import Controller
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import PendingPod, create_view, place
from tests.applications.watched import service
from tests.support.releases import Shop, describe
from tests.support.world import World

NODES = {"n1": "192.0.2.1", "n2": "192.0.2.2", "n3": "192.0.2.3"}
INGRESS = {"target": 80, "published": "8080", "mode": "ingress"}


class ScheduledWorld(World):
    """Its pods go where the scheduler puts them. It prefers the node with the least load."""

    async def agents(self) -> bool:
        view, pending = create_view(self.cache), []
        for entry in self.cache.list("nodes"):
            view.table.set_node(entry.message)
        for entry in self.cache.list("pods"):
            pod, shape = entry.message, view.shapes.of(entry.message, entry.owner)
            if pod.spec.nodeName:
                view.table.assume(entry.key[1:], pod.spec.nodeName, shape, traits_of(pod))
            elif not pod.spec.schedulingGates:
                pending.append(PendingPod(entry.key[1:], "", shape, traits_of(pod)))
        for binding in place(view, pending, np.random.default_rng(1)).bindings:
            bound = Pod(spec={"nodeName": binding.node})
            await self.do(Intent(IntentVerb.UPDATE, "pods", *binding.pod.key, bound, "binding"))
        return await super().agents() or bool(pending)


class PublishingShop(Shop):
    @classmethod
    async def create(cls, seed: int = 1) -> PublishingShop:
        world = await ScheduledWorld(seed).boot()
        for name, address in NODES.items():
            await world.node(name)

            def describe_node(node: Any, address: str = address) -> None:
                node.status.addresses.add(type="InternalIP", address=address)
                for resource, amount in ("cpu", "2"), ("memory", "4Gi"), ("pods", "10"):
                    node.status.allocatable[resource].string = amount

            await world.change("nodes", name, describe_node, "status")
        shop = cls(world)
        shop.change_leader()
        return shop

    def controllers(self) -> list[Controller]:
        ports = EndpointSliceController(), MachinePortController(), PortHomeController()
        return [*super().controllers(), *ports]

    async def release(
        self, image: str, port: object = "8080:80", *, name: str = "web", **settings: Any
    ) -> str:
        """Release one service, as `compose up` does if `unwatched`, and return the phase."""
        options = {"unwatched": settings.pop("unwatched", False), "allowServiceRemoval": True}
        await self.deploy({name: service(image, ports=[port], **settings)}, **options)
        return (await self.finish()).phase

    @property
    def ports(self) -> list[port_addresses.PublishedPort]:
        pods = self.pods("web") + self.pods("site")
        return port_addresses.published(self.world.all("services"), pods)

    @property
    def machines(self) -> tuple[str, ...]:
        (port,) = self.ports
        return port.nodes

    @property
    def pod_nodes(self) -> list[str]:
        return sorted(pod.spec.nodeName for pod in self.pods("web") if readiness.pod_active(pod))

    async def load(self, node: str, **container: Any) -> None:
        """Make a node the last choice."""
        container |= {"name": "a", "image": "a", "resources": {"requests": {"cpu": "1"}}}
        spec = {"nodeName": node, "containers": [container]}
        await self.world.create(
            "pods", {"metadata": {"generateName": "other-", "namespace": "default"}, "spec": spec}
        )
        await self.world.settle()

    async def change_node(self, name: str, change: Any, subresource: str = "") -> None:
        await self.world.change("nodes", name, change, subresource)
        await self.world.settle()

    async def move(self, target: str) -> None:
        def ask(message: Any) -> None:
            message.metadata.annotations[machine_ports.MOVE] = target

        await self.world.change("services", "web-host-ports", ask)
        await self.world.settle()


def other_than(*nodes: str) -> str:
    return min(NODES.keys() - {*nodes})


@pytest.mark.parametrize(
    ("port", "unwatched", "reach"),
    [
        ("8080:80", False, "Fixed"),
        ("8080:80/udp", False, "Fixed"),
        ("8080:80", True, "WithPods"),
        ("127.0.0.1:8080:80", False, "WithPods"),
        ("53:53/udp", False, "WithPods"),
        (INGRESS | {"mode": "host"}, False, "WithPods"),
    ],
)
async def test_a_port_and_its_only_pod_stay_on_their_machine(port, unwatched, reach):
    shop = await PublishingShop.create()
    await shop.release("app:1", port, unwatched=unwatched)
    (home,) = shop.machines
    await shop.load(home)
    for image in "app:2", "app:3":
        shop.change_leader()
        assert await shop.release(image, port, unwatched=unwatched) == "Succeeded"
        assert (shop.machines, shop.pod_nodes, shop.ports[0].reach) == ((home,), [home], reach)
    await shop.world.delete("pods", shop.pods("web")[0].metadata.name)
    await shop.world.wait(1)
    assert (shop.machines, shop.pod_nodes) == ((home,), [home])


async def test_replicas_spread_behind_one_machine_and_the_plan_names_it():
    shop = await PublishingShop.create()
    assert await shop.release("app:1", deploy={"replicas": 4}) == "Succeeded"
    assert "  Ports: web 8080/tcp on the machine of its first pod" in plan_lines(shop.releases[-1])
    (home,) = shop.machines
    await shop.release("app:2", deploy={"replicas": 4})
    assert (shop.machines, len(shop.pod_nodes), {*shop.pod_nodes}) == ((home,), 4, {*NODES})
    lines = plan_lines(shop.releases[-1])
    assert f"  Ports: web 8080/tcp at {NODES[home]}:8080 ({home})" in lines
    assert not [line for line in lines if "Gap" in line]


@pytest.mark.parametrize(
    ("port", "count"),
    [(INGRESS, 3), ({"target": 80, "published": "8080"}, 1), (INGRESS | {"host_ip": "::1"}, 1)],
)
async def test_only_a_written_ingress_mode_opens_every_machine(port, count):
    shop = await PublishingShop.create()
    await shop.release("app:1", port)
    assert len(shop.machines) == count


@pytest.mark.parametrize("replicas", [1, 2])
@pytest.mark.parametrize("order", [{}, {"order": "stop-first"}])
async def test_the_host_ports_of_earlier_pods_keep_their_machines(replicas, order):
    shop, deploy = await PublishingShop.create(), {"replicas": replicas, "update_config": order}
    await shop.release("app:1", deploy=deploy, unwatched=True)
    homes, pods = shop.machines, shop.pods("web")
    for home in homes:
        await shop.load(home)
    await shop.release("app:1", INGRESS, deploy=deploy)
    assert "mode: ingress" in shop.releases[-1].status.warnings[-1]
    assert (shop.machines, shop.pods("web")) == (homes, pods)
    for image, phase, reach in ("broken", "Failed", "WithPods"), ("app:2", "Succeeded", "Fixed"):
        assert await shop.release(image, deploy=deploy) == phase
        assert (shop.machines, shop.pod_nodes, shop.ports[0].reach) == (homes, [*homes], reach)
    await shop.release("app:3", deploy=deploy, unwatched=True)
    assert (shop.machines, shop.ports[0].reach) == (homes, "WithPods")


async def test_connections_wait_from_the_release_that_ends_the_host_port():
    shop, deploy = await PublishingShop.create(), {"update_config": {"order": "stop-first"}}
    await shop.release("app:1", deploy=deploy, unwatched=True)
    shop.world.slow_pods.add(shop.pods("web")[0].metadata.name)
    await shop.deploy({"web": service("app:2", ports=["8080:80"], deploy=deploy)})
    slices = shop.world.cache.by_index(SLICES, SERVICE, "default/web-host-ports")
    assert connection_holds.since_ms(each.message for each in slices)


async def test_a_renamed_service_takes_over_the_address():
    shop = await PublishingShop.create()
    await shop.release("app:1")
    (home,) = shop.machines
    await shop.load(home)
    assert await shop.release("app:1", name="site") == "Succeeded"
    assert (shop.ports[0].service, shop.machines) == ("site", (home,))


async def test_pods_keep_their_host_ports_while_a_node_is_too_old():
    shop = await PublishingShop.create()
    await shop.change_node(
        "n3", lambda node: node.status.declaredFeatures.remove(machine_ports.FEATURE), "status"
    )
    await shop.release("app:1")
    assert shop.ports[0].reach == "WithPods"


async def test_a_new_port_avoids_other_owners_and_is_not_moved_to_one():
    shop = await PublishingShop.create()
    for _ in range(2):
        await shop.load("n3")
    for node in "n1", "n2":
        await shop.load(node, ports=[{"containerPort": 1, "hostPort": 8080}])
    assert await shop.release("app:1") == "Succeeded"
    await shop.move("n1")
    assert (shop.machines, shop.pod_nodes) == (("n3",), ["n3"])
    annotations = shop.world.get("services", "web-host-ports").metadata.annotations
    assert machine_ports.MOVE not in annotations
    assert "already allocated to pod/other-" in annotations.get(machine_ports.MOVE_ERROR)


async def test_a_release_goes_back_if_a_program_of_the_machine_has_its_new_port():
    shop = await PublishingShop.create()
    await shop.release("app:1")
    (home,) = shop.machines
    node = shop.world.copy("nodes", home)
    node.metadata.annotations[REPORT] = NetworkReport(busy_ports=("9090",)).encode()
    report = Intent(IntentVerb.UPDATE, "nodes", "", home, node, "status")
    await shop.world.registry.commit([report], for_node(home))
    assert await shop.release("app:1", "9090:80") == "Failed"
    assert f"9090 on {home}: address already in use" in shop.releases[-1].status.message
    assert [(port.number, port.problem) for port in shop.ports] == [(8080, "")]


async def test_a_confined_namespace_has_only_its_granted_ports():
    shop = await PublishingShop.create()

    async def grant(ports: str) -> frozenset[port_grants.HostPortKey]:
        def change(namespace: Any) -> None:
            namespace.metadata.labels["pod-security.kubernetes.io/enforce"] = "baseline"
            namespace.metadata.annotations[port_grants.ANNOTATION] = ports

        await shop.world.change("namespaces", "default", change)
        await shop.world.settle()
        (allowed,) = machine_ports.allowed(shop.world.get("services", "web-host-ports")).values()
        return allowed

    await shop.release("app:1")
    assert await grant("8080") == {("TCP", 8080)}
    assert await grant("8081") == set()
    assert "holdfast port grant 8080 -n default" in shop.ports[0].problem


@pytest.mark.parametrize("reason", ["MachineDown", "MachineDrained"])
async def test_a_port_stays_on_a_lost_machine_until_the_advised_move(reason):
    shop = await PublishingShop.create()
    await shop.release("app:1", deploy={"replicas": 3})
    (home,) = shop.machines
    if reason == "MachineDrained":
        await shop.change_node(home, lambda node: setattr(node.spec, "unschedulable", True))
        (pod,) = (each for each in shop.pods("web") if each.spec.nodeName == home)
        await shop.world.delete("pods", pod.metadata.name)
    else:
        await shop.change_node(
            home, lambda node: node.spec.taints.add(key=taints.UNREACHABLE, effect="NoExecute")
        )
    await shop.world.wait(120)
    (problem,) = shop.diagnose("services", "web-host-ports").lasting()
    assert (shop.machines, problem.reason) == ((home,), reason)
    assert problem.step.command == "holdfast app move-ports web -a shop -n default"
    related = shop.diagnose("deployments.apps", "web").related
    assert "web-host-ports" in [each.key.name for each in related]
    await shop.move("")
    (successor,) = shop.machines
    assert successor != home and not shop.diagnose("services", "web-host-ports").lasting()
    await shop.move(third := other_than(home, successor))
    assert shop.machines == (third,)


async def test_a_pod_follows_its_moved_port_in_the_next_release():
    shop = await PublishingShop.create()
    await shop.release("app:1")
    await shop.move(target := other_than(*shop.machines))
    assert "it runs elsewhere" in shop.ports[0].problem
    await shop.release("app:2")
    assert (shop.pod_nodes, shop.ports[0].problem) == ([target], "")


def test_a_mode_is_not_stated_by_the_long_form_alone():
    described = describe({"web": service("app:1", ports=["80:80", INGRESS])})
    assert [port.mode for port in described.spec.services[0].ports] == ["", "Ingress"]
