"""Test an aggregated API through kubectl and `holdfast`, and the front-proxy certificate.

`Shop` is a fake extension API server that serves the resource `carts`, and `registration` returns
its APIService.
"""

from __future__ import annotations

import http.client
import json
import random
import time

import pytest

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError
from holdfast.api.tls import assertion, certificates, keys
from holdfast.api.transport import tls_contexts
from holdfast.control.access.ca import open_ca
from holdfast.control.aggregation.frontproxy import FrontProxy
from tests.clients.conftest import Kubectl
from tests.control.aggregation.shop import NAME, ROOT, Shop, registration, tls
from tests.support.hollow_cluster import HollowCluster
from tests.support.webhook_servers import in_thread, listening


def test_api_service_from_registration_to_unavailability(kubectl: Kubectl) -> None:
    front_proxy_ca = kubectl(
        "get", "-n", "kube-system", "configmap/extension-apiserver-authentication",
        "-o", "jsonpath={.data.requestheader-client-ca-file}",
    )  # fmt: skip
    shop, holdfast = Shop(carts={f"{ROOT}/namespaces/default/carts/mine"}), kubectl.cluster
    kubectl("create", "service", "externalname", "hook", "--external-name=localhost")
    with in_thread(listening(shop.handle, tls(front_proxy_ca))) as port:
        holdfast.run("apply", "-f", "-", stdin=json.dumps(registration(port)))
        try:
            holdfast.eventually("True", "get", "apiservice", NAME)
            assert kubectl("get", "carts", "-o", "name") == "cart.shop.example/mine\n"
            assert "(shop.example/v1), use kubectl" in holdfast.refused("get", "carts")
            cart = "{apiVersion: shop.example/v1, kind: Cart, metadata: {name: a}}"
            assert "use kubectl" in holdfast.refused("apply", "-f", "-", stdin=f"---\n{cart}")
            holdfast.run("delete", "service", "hook")
            holdfast.eventually("False (ServiceNotFound)", "get", "apiservice", NAME)
            assert "deployments" in kubectl.attempt("api-resources").out
        finally:
            holdfast.run("delete", "apiservice", NAME)


async def test_the_front_proxy_certificate_does_not_authenticate(
    shared_cluster: HollowCluster,
) -> None:
    """The certificate is rejected in a TLS handshake, and as the signer of a gRPC auth header.

    The REST API listens on `port - 1`, and the gRPC API that accepts auth headers on `port + 1`.
    """
    ca = open_ca(shared_cluster.kubeconfig.with_name("control"), time.time, random.Random())
    client_cert = FrontProxy(ca).client_certificate()
    context = tls_contexts.client_context(ca.pem, *client_cert)
    context.set_alpn_protocols([tls_contexts.HTTP_1])
    rest = http.client.HTTPSConnection("127.0.0.1", shared_cluster.port - 1, context=context)

    def send_request() -> None:
        rest.request("GET", "/version")
        rest.getresponse()

    with pytest.raises(OSError) as excinfo:  # a TLS alert or a reset, whichever comes first
        send_request()
    rest.close()
    assert not isinstance(excinfo.value, ConnectionRefusedError)
    certificate = certificates.from_pem(client_cert[0])
    audience, expires_at = ca.certificate.fingerprint(), int(time.time()) + 60
    header = assertion.create(certificate, keys.from_pem(client_cert[1]), audience, expires_at)
    client = Client.connect(Endpoint((f"127.0.0.1:{shared_cluster.port + 1}",), ca.pem))
    with pytest.raises(ApiError, match="from another cluster"):
        await client.acting_as(lambda: header).status()
    await client.close()
