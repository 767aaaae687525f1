"""Test the `describe` output of a Service."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.describe import services
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects import load_balancer_pool, stable_addresses


def test_load_balancer_shows_its_address_or_why_it_is_pending() -> None:
    service = core.Service()
    service.spec.type = "LoadBalancer"

    def described() -> object:
        return dict(services.describe_service(service, RelatedObjects(), 0.0))[
            "LoadBalancer Ingress"
        ]

    assert described() == "<pending>"
    message = "Every address of the cluster's pool is in use"
    condition = service.status.conditions.add(
        type=load_balancer_pool.FROM_POOL, status="False", message=message
    )
    assert described() == f"<pending> ({message})"
    condition.ClearField("message")
    service.status.loadBalancer.ingress.add(ip="192.0.2.7")
    service.status.loadBalancer.ingress.add(hostname="lb.example")
    assert described() == "192.0.2.7, lb.example"


def test_external_ips_and_traffic_settings_are_shown_if_they_are_set() -> None:
    service = core.Service()
    service.spec.externalIPs.extend(["192.0.2.7", "192.0.2.8"])
    service.spec.internalTrafficPolicy = "Local"
    fields = dict(services.describe_service(service, RelatedObjects(), 0.0))
    assert fields["External IPs"] == "192.0.2.7,192.0.2.8"
    assert fields["Internal Traffic Policy"] == "Local"
    assert "Traffic Distribution" not in fields


def test_a_stable_address_is_shown_with_the_ready_pods() -> None:
    service, pods = core.Service(spec={"clusterIP": "None"}), discovery.EndpointSlice()
    service.metadata.annotations[stable_addresses.ANNOTATION] = "true"
    service.metadata.annotations[stable_addresses.ALLOCATED_ANNOTATION] = "10.96.1.1"
    pods.endpoints.add(addresses=["10.244.1.2"], conditions={"ready": True, "serving": True})
    pods.endpoints.add(addresses=["10.244.1.3"], conditions={"ready": True, "serving": False})
    fields = dict(services.describe_service(service, RelatedObjects(slices=[pods]), 0.0))
    assert fields["Stable Address"] == "10.96.1.1 (all ports)"
    assert fields["Ready Pods"] == "10.244.1.2"
