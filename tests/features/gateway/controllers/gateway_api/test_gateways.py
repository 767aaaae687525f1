"""Tests for GatewayClasses, Gateways and ListenerSets: statuses, Services and routing items."""

from __future__ import annotations

import pytest

from holdfast.api import identity
from holdfast.api.features.gateway.gateway import (
    CONTROLLER_NAME,
    GATEWAY_CLASSES,
    GATEWAYS,
    LISTENER_SETS,
)
from holdfast.control.features.gateway.controllers.gateway_api.classes import (
    BUNDLE_VERSION,
    SUPPORTED_FEATURES,
)
from holdfast.control.features.gateway.controllers.gateway_api.controller import (
    GatewayApiController,
)
from holdfast.control.features.gateway.controllers.gateway_api.gateways import (
    GATEWAY_NAME_LABEL,
    service_name,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import Tree
from tests.features.gateway.controllers.gateway_api.cluster import (
    ADDRESS,
    GatewayWorld,
    key_pair,
    listener,
    summary,
    terminating,
)

ALL = {"namespaces": {"from": "All"}}


async def test_a_class_reports_its_features_and_the_version_of_the_crds(
    cluster: GatewayWorld,
) -> None:
    await cluster.idle()
    status = cluster.status(GATEWAY_CLASSES, "/holdfast")
    assert summary(status) == {
        "Accepted": "True/Accepted",
        "SupportedVersion": "True/SupportedVersion",
    }
    assert [item["name"] for item in status["supportedFeatures"]] == sorted(SUPPORTED_FEATURES)
    await cluster.change(
        "customresourcedefinitions.apiextensions.k8s.io",
        GATEWAYS,
        lambda crd: crd.metadata.annotations.update({BUNDLE_VERSION: "v1.2.0"}),
    )
    await cluster.idle()
    status = cluster.status(GATEWAY_CLASSES, "/holdfast")
    assert summary(status)["SupportedVersion"] == "False/UnsupportedVersion"


async def test_a_gateway_is_programmed_once_it_has_an_address_and_is_served(
    cluster: GatewayWorld,
) -> None:
    await cluster.gateway(infrastructure={"labels": {"a": "b"}, "annotations": {"c": "d"}})
    await cluster.idle()
    service = cluster.get("services", "main-holdfast")
    assert service.metadata.labels.items() >= {("a", "b"), (GATEWAY_NAME_LABEL, "main")}
    assert service.metadata.annotations.get("c") == "d"
    frontend = cluster.routing_items["frontend/default/main/80"].frontend
    assert (frontend.port, frontend.public_port) == (service.spec.ports[0].nodePort, 80)
    assert summary(cluster.status())["Programmed"] == "False/AddressNotAssigned"
    accepted = cluster.status()["conditions"][0]
    await cluster.assign_address()
    await cluster.idle()
    assert summary(cluster.status())["Programmed"] == "False/Pending"
    await cluster.listen()
    await cluster.idle()
    assert summary(cluster.status())["Programmed"] == "True/Programmed"
    assert summary(cluster.listeners()["http"])["Programmed"] == "True/Programmed"
    assert cluster.status()["addresses"] == [{"type": "IPAddress", "value": ADDRESS}]
    assert cluster.status()["conditions"][0] == accepted


@pytest.mark.parametrize(
    ("values", "programmed"),
    [
        ([ADDRESS], "True/Programmed"),
        ([""], "True/Programmed"),
        (["192.0.2.99"], "False/AddressNotUsable"),
        ([ADDRESS, "192.0.2.99"], "False/AddressNotUsable"),
    ],
)
async def test_static_addresses(cluster: GatewayWorld, values: list[str], programmed: str) -> None:
    await cluster.gateway(addresses=[{"value": value} if value else {} for value in values])
    await cluster.idle()
    assert cluster.get("services", "main-holdfast").spec.loadBalancerIP == values[0]
    await cluster.assign_address()
    await cluster.listen()
    await cluster.idle()
    assert summary(cluster.status())["Programmed"] == programmed


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        ({"addresses": [{"type": "Hostname", "value": "a.example"}]}, "UnsupportedAddress"),
        (
            {"infrastructure": {"parametersRef": {"group": "", "kind": "A", "name": "a"}}},
            "InvalidParameters",
        ),
        ({"listeners": [listener(protocol="SCTP")]}, "ListenersNotValid"),
    ],
)
async def test_a_rejected_gateway_serves_nothing_but_keeps_its_service(
    cluster: GatewayWorld, spec: Tree, reason: str
) -> None:
    await cluster.gateway()
    await cluster.idle()
    await cluster.gateway(**spec)
    await cluster.idle()
    assert summary(cluster.status())["Accepted"] == f"False/{reason}"
    assert not cluster.routing_items
    assert cluster.get("services", "main-holdfast") is not None


async def test_invalid_listeners_affect_only_themselves(cluster: GatewayWorld) -> None:
    await cluster.secret("mutual")
    validation = {"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca"}]}
    kinds = {"kinds": [{"kind": "TCPRoute"}, {"kind": "GRPCRoute"}]}
    await cluster.gateway(
        listener(allowedRoutes=kinds),
        listener("sctp", 81, "SCTP"),
        listener("plain", 8443),
        terminating("secure") | {"port": 8443},
        terminating("mutual", "TLS"),
        tls={"frontend": {"default": {"validation": validation}}},
    )
    await cluster.idle()
    listeners = cluster.listeners()
    assert {name: summary(status)["Accepted"] for name, status in listeners.items()} == {
        "http": "True/Accepted",
        "sctp": "False/UnsupportedProtocol",
        "plain": "False/ProtocolConflict",
        "secure": "False/ProtocolConflict",
        "mutual": "False/UnsupportedValue",
    }
    assert summary(listeners["http"])["ResolvedRefs"] == "False/InvalidRouteKinds"
    assert [item["kind"] for item in listeners["http"]["supportedKinds"]] == ["GRPCRoute"]
    assert summary(cluster.status())["Accepted"] == "True/ListenersNotValid"
    assert set(cluster.routing_items) == {"frontend/default/main/80", "listener/default/main/http"}


async def test_a_certificate_of_another_namespace_needs_a_grant(cluster: GatewayWorld) -> None:
    async def state() -> tuple[str, list[bytes]]:
        await cluster.idle()
        [host] = cluster.tls_hosts()
        chains = [certificate.chain_pem for certificate in host.certificates]
        return summary(cluster.listeners()["shop"])["ResolvedRefs"], chains

    await cluster.gateway(terminating("shop", namespace="other"))
    await cluster.secret("other/shop")
    assert await state() == ("False/RefNotPermitted", [])
    await cluster.grant("Gateway", "Secret", name="another")
    assert await state() == ("False/RefNotPermitted", [])
    await cluster.grant("Gateway", "Secret", name="shop")
    assert await state() == ("True/ResolvedRefs", [key_pair("shop")["tls.crt"]])
    await cluster.secret("other/shop", key_pair("renewed"))
    assert await state() == ("True/ResolvedRefs", [key_pair("renewed")["tls.crt"]])
    await cluster.secret("other/shop", {"tls.crt": b"x", "tls.key": b"x"})
    assert await state() == ("False/InvalidCertificateRef", [])
    await cluster.secret("other/shop")
    await cluster.grant("ListenerSet", "Secret")
    assert await state() == ("False/RefNotPermitted", [])


async def test_a_rejected_service_is_explained_in_the_status(cluster: GatewayWorld) -> None:
    await cluster.gateway(infrastructure={"labels": {"a": "b"}})
    await cluster.put("resourcequotas", "quota", {"hard": {"services.loadbalancers": "0"}})
    for _ in range(10):
        await cluster.step()
    assert "The Service was rejected" in cluster.status()["conditions"][1]["message"]
    await cluster.remove("resourcequotas", "quota")
    await cluster.idle()
    assert "rejected" not in cluster.status()["conditions"][1]["message"]


async def test_a_gateway_that_moves_to_another_controller_is_released(
    cluster: GatewayWorld,
) -> None:
    await cluster.put(GATEWAY_CLASSES, "/foreign", {"controllerName": "example.com/other"})
    await cluster.gateway(name="foreign", gatewayClassName="foreign")
    await cluster.gateway()
    await cluster.idle()
    assert summary(cluster.status(name="foreign"))["Accepted"] == "Unknown/Pending"
    assert summary(cluster.status(GATEWAY_CLASSES, "/foreign"))["Accepted"] == "Unknown/Pending"
    await cluster.remove(GATEWAY_CLASSES, "/holdfast")
    await cluster.idle()
    assert summary(cluster.status())["Accepted"] == "False/Pending"
    assert cluster.get("services", "main-holdfast") is None
    await cluster.put(GATEWAY_CLASSES, "/holdfast", {"controllerName": CONTROLLER_NAME})
    await cluster.idle()
    assert "frontend/default/main/80" in cluster.routing_items
    await cluster.gateway(gatewayClassName="foreign")
    await cluster.idle()
    assert not cluster.routing_items
    assert cluster.get("services", "main-holdfast") is None


@pytest.mark.parametrize("name", ["a.b", "1st", "x" * 253])
async def test_any_gateway_name_gives_a_valid_service(cluster: GatewayWorld, name: str) -> None:
    await cluster.gateway(name=name)
    await cluster.idle()
    assert cluster.get("services", service_name(name)) is not None


async def test_listener_sets_attach_only_from_allowed_namespaces(cluster: GatewayWorld) -> None:
    await cluster.gateway()
    await cluster.listener_set("other/team", listener(port=8080))
    await cluster.route("other/shop", parentRefs=[{"kind": "ListenerSet", "name": "team"}])
    selected = {"from": "Selector", "selector": {"matchLabels": {"team": "a"}}}
    for namespaces in ({}, {"from": "Same"}, selected):
        await cluster.gateway(allowedListeners={"namespaces": namespaces})
        await cluster.idle()
        status = cluster.status(LISTENER_SETS, "other/team")
        assert set(summary(status).values()) == {"False/NotAllowed"}
        assert cluster.parent("other/shop")["Accepted"] == "False/NoMatchingParent"
        assert cluster.status()["attachedListenerSets"] == 0
    await cluster.label("other", team="a")
    await cluster.idle()
    await cluster.assign_address()
    await cluster.listen()
    await cluster.idle()
    assert summary(cluster.status(LISTENER_SETS, "other/team"))["Programmed"] == "True/Programmed"
    assert cluster.status()["attachedListenerSets"] == 1
    assert cluster.listeners(LISTENER_SETS, "other/team")["http"]["attachedRoutes"] == 1
    assert cluster.listeners()["http"]["attachedRoutes"] == 0
    route = cluster.served("other/shop")
    assert route is not None
    attached = cluster.routing_items[route.attachments[0].listener].listener
    assert cluster.routing_items[attached.frontend].frontend.public_port == 8080


async def test_the_gateway_and_then_older_listener_sets_win_conflicts(
    cluster: GatewayWorld,
) -> None:
    def conflicts(name: str) -> list[str]:
        listeners = cluster.listeners(LISTENER_SETS, name).values()
        return [summary(status)["Conflicted"] for status in listeners]

    await cluster.gateway(listener(hostname="a.example"), allowedListeners=ALL)
    await cluster.listener_set(
        "older", listener("a", hostname="a.example"), listener("b", hostname="b.example")
    )
    cluster.now += 1
    await cluster.listener_set(
        "newer", listener("b", hostname="b.example"), listener("tcp", protocol="TCP")
    )
    await cluster.idle()
    assert conflicts("older") == ["True/HostnameConflict", "False/NoConflicts"]
    assert conflicts("newer") == ["True/HostnameConflict", "True/ProtocolConflict"]
    assert summary(cluster.status(LISTENER_SETS, "newer"))["Accepted"] == "False/ListenersNotValid"
    assert cluster.status()["attachedListenerSets"] == 1
    await cluster.remove(LISTENER_SETS, "older")
    await cluster.idle()
    assert conflicts("newer")[0] == "False/NoConflicts"
    assert "listener/default/main/default/newer/b" in cluster.routing_items


async def test_only_what_left_the_infrastructure_is_removed_from_the_service(
    cluster: GatewayWorld,
) -> None:
    await cluster.gateway(
        infrastructure={"labels": {"a": "1", "b": "2"}, "annotations": {"c": "3"}}
    )
    await cluster.idle()
    await cluster.change(
        "services", "main-holdfast", lambda copy: copy.metadata.annotations.update(foreign="4")
    )
    await cluster.gateway(infrastructure={"labels": {"b": "2"}})
    cluster.restart()
    await cluster.idle()
    metadata = cluster.get("services", "main-holdfast").metadata
    assert {"a", "b", "c", "foreign"} & {*metadata.labels, *metadata.annotations} == {
        "b",
        "foreign",
    }


@pytest.mark.parametrize("is_overwritten", [False, True])
async def test_our_status_of_a_listener_set_does_not_outlive_its_gateway(
    cluster: GatewayWorld, is_overwritten: bool
) -> None:
    cluster.field_manager = identity.for_controller(GatewayApiController.name).name
    await cluster.gateway(allowedListeners=ALL)
    await cluster.listener_set("set", listener(hostname="a.example"))
    await cluster.idle()
    status = cluster.status(LISTENER_SETS, "set")
    await cluster.remove(GATEWAYS, "main")
    if is_overwritten:
        status["conditions"][0]["message"] = "Written by another controller"
        spec = {"parentRef": {"name": "main"}, "listeners": [listener()]}
        await cluster.put(LISTENER_SETS, "set", spec, status)
    cluster.restart()
    await cluster.idle()
    if is_overwritten:
        assert cluster.status(LISTENER_SETS, "set") == status
    else:
        assert set(summary(cluster.status(LISTENER_SETS, "set")).values()) == {
            "False/ParentNotAccepted"
        }
        assert not cluster.listeners(LISTENER_SETS, "set")
