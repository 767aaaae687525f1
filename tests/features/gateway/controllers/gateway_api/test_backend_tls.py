"""Tests for BackendTLSPolicies, and for the certificates that Gateways present and ask for."""

from __future__ import annotations

from holdfast.api.features.gateway.gateway import BACKEND_TLS_POLICIES, HTTP_ROUTES, TLS_ROUTES
from holdfast.api.rpc.v1.gateways_pb2 import BackendTls, ClientValidation
from holdfast.control.features.gateway.controllers.gateway_api.ca_bundles import BUNDLE_BYTES_MAX
from tests.features.gateway.controllers.gateway_api.cluster import (
    CA,
    TLS_TARGET,
    GatewayWorld,
    definition,
    key_pair,
    listener,
    summary,
    terminating,
)
from tests.features.gateway.objects import CA_PEM


async def backend_tls(cluster: GatewayWorld, key_suffix: str = "") -> BackendTls | None:
    """Return the TLS of the route "shop": empty for plain text, and None if it is invalid."""
    await cluster.idle()
    route = cluster.routing_items[f"route/HTTPRoute/default/shop{key_suffix}"].route
    backend = route.rules[0].backends[0]
    return backend.reference.tls if backend.HasField("reference") else None


def conditions(cluster: GatewayWorld, name: str = "tls") -> list[str]:
    ancestors = cluster.status(BACKEND_TLS_POLICIES, name).get("ancestors", ())
    return [text for ancestor in ancestors for text in summary(ancestor).values()]


async def test_a_targeted_backend_gets_verified_tls_or_nothing(cluster: GatewayWorld) -> None:
    await cluster.gateway()
    await cluster.route("shop")
    await cluster.tls_policy("other/tls")
    assert await backend_tls(cluster) == BackendTls()
    names = [{"type": "Hostname", "hostname": "a.io"}, {"type": "URI", "uri": "spiffe://a/b"}]
    await cluster.tls_policy("tls", subjectAltNames=names)
    assert await backend_tls(cluster) is None
    assert cluster.parent("shop")["ResolvedRefs"] == "False/InvalidBackendTLSPolicy"
    for invalid in (b"", b"not PEM", CA_PEM + b" " * BUNDLE_BYTES_MAX):
        await cluster.ca("ca", invalid)
        assert await backend_tls(cluster) is None
        assert conditions(cluster) == [
            "False/NoValidCACertificate",
            "False/InvalidCACertificateRef",
        ]
    await cluster.ca("ca", b"a comment\n" + CA_PEM)
    expected = BackendTls(hostname="tls", ca_pem=CA_PEM, dns_names=["a.io"], uris=["spiffe://a/b"])
    assert await backend_tls(cluster) == expected
    assert conditions(cluster) == ["True/Accepted", "True/ResolvedRefs"]
    await cluster.tls_policy("tls", caCertificateRefs=[], wellKnownCACertificates="a.io/ours")
    assert await backend_tls(cluster) is None
    assert conditions(cluster)[0] == "False/Invalid"
    await cluster.tls_policy("tls", caCertificateRefs=[], wellKnownCACertificates="System")
    assert await backend_tls(cluster) == BackendTls(hostname="tls", system_cas=True)
    await cluster.remove(BACKEND_TLS_POLICIES, "tls")
    assert await backend_tls(cluster) == BackendTls()


async def test_the_policy_of_the_port_wins_and_then_the_oldest(cluster: GatewayWorld) -> None:
    port = {"name": "https", "port": 80, "appProtocol": "https"}
    await cluster.put("services", "web", {"ports": [port]})
    await cluster.ca("ca")
    await cluster.gateway()
    await cluster.route("shop")
    for name, section, winner, accepted in (
        ("older", "", "older", "True/Accepted"),
        ("newer", "", "older", "False/Conflicted"),
        ("admin", "admin", "older", "False/TargetNotFound"),
        ("port", "https", "port", "True/Accepted"),
    ):
        await cluster.wait(1)
        await cluster.tls_policy(name, section)
        assert await backend_tls(cluster) == BackendTls(hostname=winner, ca_pem=CA_PEM)
        assert conditions(cluster, name)[0] == accepted
    await cluster.remove(HTTP_ROUTES, "shop")
    await cluster.idle()
    assert conditions(cluster, "port") == []


async def test_a_policy_of_an_older_version_fails_closed() -> None:
    crd = definition(BACKEND_TLS_POLICIES)
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    crd["spec"]["versions"][0]["schema"] = {"openAPIV3Schema": schema}
    cluster = await GatewayWorld().install(crd)
    await cluster.gateway()
    await cluster.route("shop")
    await cluster.put(BACKEND_TLS_POLICIES, "tls", {"targetRef": TLS_TARGET})
    assert await backend_tls(cluster) is None


async def test_a_tls_route_is_affected_only_if_the_gateway_decrypts(cluster: GatewayWorld) -> None:
    await cluster.secret("shop")
    await cluster.ca("ca")
    await cluster.tls_policy("tls")
    await cluster.route("shop", resource=TLS_ROUTES, hostnames=["a.example"])
    passthrough = listener("through", 8443, "TLS", tls={"mode": "Passthrough"})
    await cluster.gateway(passthrough, terminating("shop", "TLS"))
    await cluster.idle()
    hosts = [host for host in cluster.tls_hosts() if host.backends]
    encrypts = {host.forwards_tcp: host.backends[0].reference.HasField("tls") for host in hosts}
    assert encrypts == {False: False, True: True}


async def test_only_its_own_gateway_presents_a_client_certificate(cluster: GatewayWorld) -> None:
    await cluster.secret("other/client")
    await cluster.ca("ca")
    await cluster.tls_policy("tls")
    reference = {"namespace": "other", "name": "client"}
    await cluster.gateway(tls={"backend": {"clientCertificateRef": reference}})
    await cluster.gateway(name="second")
    await cluster.route("shop", parentRefs=[{"name": "main"}, {"name": "second"}])
    assert await backend_tls(cluster, "/default/main") == BackendTls(hostname="tls")
    assert summary(cluster.status())["ResolvedRefs"] == "False/RefNotPermitted"
    await cluster.grant("Gateway", "Secret")
    tls = await backend_tls(cluster, "/default/main")
    assert tls is not None
    assert (tls.ca_pem, tls.client_certificate.chain_pem) == (CA_PEM, key_pair("client")["tls.crt"])
    assert await backend_tls(cluster) == BackendTls(hostname="tls", ca_pem=CA_PEM)


async def test_each_port_verifies_clients_as_configured(cluster: GatewayWorld) -> None:
    async def hosts() -> dict[str, tuple[int, ClientValidation | None]]:
        await cluster.idle()
        return {
            host.frontend.rpartition("/")[2]: (
                len(host.certificates),
                host.client_validation if host.HasField("client_validation") else None,
            )
            for host in cluster.tls_hosts()
        }

    await cluster.secret("shop")
    await cluster.ca("other/ca")
    await cluster.secret("ca", {"ca.crt": CA_PEM})
    lenient = {"caCertificateRefs": [CA | {"kind": "Secret"}], "mode": "AllowInsecureFallback"}
    frontend = {
        "default": {"validation": {"caCertificateRefs": [CA | {"namespace": "other"}]}},
        "perPort": [{"port": 1, "tls": {}}, {"port": 2, "tls": {"validation": lenient}}],
    }
    await cluster.gateway(
        *(terminating("shop") | {"name": f"p{port}", "port": port} for port in (1, 2, 3)),
        terminating("shop", "TLS"),
        tls={"frontend": frontend},
    )
    fallback = ClientValidation(ca_pem=CA_PEM, mode=ClientValidation.INSECURE_FALLBACK)
    assert await hosts() == {"1": (1, None), "2": (1, fallback), "3": (0, ClientValidation())}
    assert summary(cluster.listeners()["p3"])["ResolvedRefs"] == "False/RefNotPermitted"
    assert summary(cluster.listeners()["shop"])["Accepted"] == "False/UnsupportedValue"
    assert "InsecureFrontendValidationMode" in summary(cluster.status())
    await cluster.grant("Gateway", "ConfigMap")
    assert (await hosts())["3"] == (1, ClientValidation(ca_pem=CA_PEM))
