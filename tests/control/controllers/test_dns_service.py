"""Test the Service "kube-dns": its creation, its reserved address and its annotation."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.dns_service import FORWARD_ANNOTATION, KEY, NAME, NAMESPACE
from holdfast.api.objects.rules.addresses import ADDRESSES
from holdfast.control.controllers import create_controllers
from holdfast.control.controllers.dns_service import RECREATE_AFTER_S
from holdfast.control.registry import Intent, IntentVerb
from tests.support.cluster_dns import DNS_IP, manifest
from tests.support.world import World


async def become_leader(world: World) -> None:
    """Do what a control node does when it becomes the leader."""
    await world.boot()
    world.start(*create_controllers(dns_ip=DNS_IP))
    await world.settle()


async def test_the_service_has_the_dns_address_and_no_endpoints(world: World) -> None:
    await become_leader(world)
    await become_leader(world)  # A second leader must not create another Service.
    (service,) = world.all("services", NAMESPACE)
    assert (service.metadata.name, service.spec.clusterIP) == (NAME, DNS_IP)
    assert service.metadata.labels["k8s-app"] == "kube-dns"
    ports = [(port.name, port.protocol, port.targetPort.intVal) for port in service.spec.ports]
    assert ports == [("dns", "UDP", 53), ("dns-tcp", "TCP", 53), ("metrics", "TCP", 9153)]
    assert world.get(ADDRESSES, DNS_IP).spec.parentRef.name == NAME
    assert not world.all("endpointslices.discovery.k8s.io", NAMESPACE)
    assert not world.rejections


async def test_a_deleted_service_returns_and_its_address_stays_reserved(world: World) -> None:
    await become_leader(world)
    await world.do(Intent(IntentVerb.DELETE, "services", *KEY))
    await world.settle()
    assert world.get(ADDRESSES, DNS_IP) is None
    with pytest.raises(ApiError, match="already allocated to the cluster DNS"):
        await world.create("services", manifest("other", clusterIP=DNS_IP))
    await world.wait(RECREATE_AFTER_S)
    assert [service.spec.clusterIP for service in world.all("services", NAMESPACE)] == [DNS_IP]


@pytest.mark.parametrize("address", [DNS_IP, "10.96.0.53"])
async def test_a_user_created_service_is_left_alone(world: World, address: str) -> None:
    await become_leader(world)
    await world.do(Intent(IntentVerb.DELETE, "services", *KEY))
    await world.wait(RECREATE_AFTER_S / 2)
    user_service = await world.create(
        "services", manifest(clusterIP=address, selector={"app": "coredns"})
    )
    await world.wait(RECREATE_AFTER_S)
    await become_leader(world)
    assert world.all("services", NAMESPACE) == [user_service]


async def test_the_api_rejects_a_forwarding_loop(world: World) -> None:
    tree = manifest(clusterIP=DNS_IP)
    tree["metadata"]["annotations"] = {FORWARD_ANNOTATION: f"corp={DNS_IP}"}
    with pytest.raises(ApiError, match="queries would loop"):
        await world.create("services", tree)
