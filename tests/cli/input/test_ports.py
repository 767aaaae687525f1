"""Test how `port-forward` parses its port arguments and resolves them to a pod's ports."""

from __future__ import annotations

import click
import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.cli.input import ports
from holdfast.cli.input.ports import PortPair


@pytest.mark.parametrize(
    ("text", "pair"),
    [
        ("80", PortPair(80, "80")),
        ("8080:80", PortPair(8080, "80")),
        (":80", PortPair(0, "80")),
        ("0:80", PortPair(0, "80")),
        ("http", PortPair(0, "http")),
        ("8080:http", PortPair(8080, "http")),
    ],
)
def test_pairs(text: str, pair: PortPair) -> None:
    assert ports.parse(text) == pair


@pytest.mark.parametrize("text", ["", "80:", "0", "8080:0", "70000", "a:80", "1:2:3", "-1:80"])
def test_invalid_port_pairs_are_rejected(text: str) -> None:
    with pytest.raises(click.UsageError):
        ports.parse(text)


def _pod() -> core.Pod:
    pod = core.Pod()
    pod.metadata.name = "web-1"
    pod.spec.containers.add(name="a").ports.add(name="dns", containerPort=53, protocol="UDP")
    pod.spec.containers.add(name="b").ports.add(name="http", containerPort=8080, protocol="TCP")
    return pod


def _service(address: str = "10.96.0.1") -> core.Service:
    service = core.Service()
    service.metadata.name = "web"
    service.spec.clusterIP = address
    for port, target in ((80, "http"), (81, 9000), (82, 0)):
        added = service.spec.ports.add(port=port, name=f"p{port}", protocol="TCP")
        if isinstance(target, str):
            added.targetPort.type, added.targetPort.strVal = 1, target
        else:
            added.targetPort.intVal = target
    service.spec.ports.add(port=53, protocol="UDP")
    return service


@pytest.mark.parametrize(
    ("remote", "service", "port"),
    [("5432", None, 5432), ("http", None, 8080), ("80", _service(), 8080),
     ("p81", _service(), 9000), ("82", _service(), 82), ("81", _service("None"), 81),
     ("5432", _service("None"), 5432)],
)  # fmt: skip
def test_remote_port_resolves_to_a_pod_port(
    remote: str, service: core.Service | None, port: int
) -> None:
    assert ports.resolve_port(remote, _pod(), service) == port


@pytest.mark.parametrize(
    ("remote", "service", "why"),
    [("dns", None, 'no container of pod web-1 has a TCP port named "dns"'),
     ("8080", _service(), "service web has no port 8080; it has 80, 81, 82, 53"),
     ("53", _service(), "port 53 of service web is not TCP")],
)  # fmt: skip
def test_unresolvable_port_is_explained(
    remote: str, service: core.Service | None, why: str
) -> None:
    with pytest.raises(ApiError) as refused:
        ports.resolve_port(remote, _pod(), service)
    assert refused.value.message == why
