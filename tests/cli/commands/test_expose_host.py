"""Test `expose --host`, and the warnings when an Ingress is applied.

`web` is the shared test cluster, with the Deployment and the Service "web".
"""

from __future__ import annotations

import json

from tests.support.hollow_cluster import HollowCluster
from tests.support.ingress_world import ingress, ingress_class

EXPOSE = ("expose", "deployment/web")


def test_the_service_is_reused_and_the_ingress_created(web: HollowCluster) -> None:
    flags = ("--host=shop.example", "--path=/cart", "--issuer=cluster-ca")
    lines = web.run(*EXPOSE, *flags).splitlines()
    assert lines[:2] == ["service/web unchanged", "ingress.networking.k8s.io/web created"]
    assert "https://shop.example/cart" in lines[2]
    stored = web.get("ingress/web")
    assert stored["metadata"]["annotations"] == {
        "holdfast.dev/certificate-issuer": "cluster-ca",
        "holdfast.dev/compression": "true",
    }
    assert stored["spec"]["tls"] == [{"hosts": ["shop.example"], "secretName": "web-tls"}]
    (path,) = stored["spec"]["rules"][0]["http"]["paths"]
    assert (path["path"], path["backend"]["service"]["name"]) == ("/cart", "web")
    web.run("delete", "ingress/web")


def test_both_objects_are_created_or_neither(web: HollowCluster) -> None:
    new = (*EXPOSE, "--name=new", "--port=80", "--host=new.example")
    both = "service/new\ningress.networking.k8s.io/new\n"
    for mode in ("client", "server"):
        assert web.run(*new, f"--dry-run={mode}", "-o", "name") == both
    assert "must not contain '//'" in web.refused(*new, "--path=/a//b")
    assert "new" not in web.run("get", "services,ingresses", "-o", "name")
    assert web.run(*new, "-o", "name") == both
    web.run("delete", "service/new")
    assert "already exists" in web.refused(*new)
    assert "service/new" not in web.run("get", "services", "-o", "name")
    web.run("delete", "ingress/new")


def test_the_new_service_is_not_reported_as_missing(web: HollowCluster) -> None:
    for mode in ("server", "none"):
        result = web.attempt(
            *EXPOSE,
            "--name=quiet",
            "--port=80",
            "--host=quiet.example",
            f"--dry-run={mode}",
            "-oname",
        )
        assert (result.code, result.err) == (0, "")
    web.run("delete", "service/quiet", "ingress/quiet")


def test_bad_flags_and_a_service_that_does_not_fit(web: HollowCluster) -> None:
    host = "--host=shop.example"
    assert "has other ports: give --name" in web.refused(*EXPOSE, host, "--port=9")
    assert "selects other pods" in web.refused(*EXPOSE, host, "--port=80", "--selector=a=b")
    assert "give --port" in web.refused(*EXPOSE, host, "--name=two", "--port=1,2")
    assert "need --host" in web.refused(*EXPOSE, "--issuer=cluster-ca", code=2)
    assert "not a lowercase DNS name" in web.refused(*EXPOSE, "--host=http://a.example", code=2)


def test_apply_warns_about_an_unsupported_annotation(web: HollowCluster) -> None:
    def manifest(kind: str, tree: dict[str, object]) -> str:
        return json.dumps({"apiVersion": "networking.k8s.io/v1", "kind": kind} | tree)

    web.run("create", "-f", "-", stdin=manifest("IngressClass", ingress_class("migrated")))
    tree = ingress("a", nginx={"server-snippet": "return 200;"}, ingressClassName="migrated")
    del tree["metadata"]["namespace"]
    result = web.attempt("apply", "--dry-run=server", "-f", "-", stdin=manifest("Ingress", tree))
    web.run("delete", "ingressclass/migrated")
    assert result.code == 0, result.err
    assert "nginx.ingress.kubernetes.io/server-snippet has an unsupported" in result.err
