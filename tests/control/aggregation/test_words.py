"""What requests to aggregated APIs are about, what their servers offer, and what we show them."""

from __future__ import annotations

import random
from pathlib import Path
from urllib.parse import parse_qs

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.tls import certificates
from holdfast.control.access import Proof
from holdfast.control.access.ca import open_authority
from holdfast.control.aggregation import frontproxy, offers
from holdfast.control.aggregation.frontproxy import FrontProxy
from holdfast.control.rest.aggregated import requests
from holdfast.control.rest.messages import Request
from tests.control.access.doors import Clock


def _about(verb: str, target: str) -> str:
    path, _, query = target.partition("?")
    request = Request("", "", parse_qs(query, keep_blank_values=True), {}, Proof())
    asked = requests.about(request, verb, "g", path.split("/"))
    return f"{asked.verb} {asked.namespace}/{asked.resource}/{asked.name}/{asked.subresource}"


@pytest.mark.parametrize(
    ("verb", "target", "about"),
    [
        ("get", "carts?watch=False", "list /carts//"),
        ("get", "carts?watch", "watch /carts//"),
        ("get", "watch/namespaces/n/carts/a", "watch n/carts/a/"),
        ("get", "carts/a?watch=1", "get /carts/a/"),
        ("get", "carts?fieldSelector=x=y,metadata.name==a", "list /carts/a/"),
        ("get", "carts?fieldSelector=metadata.name!=a", "list /carts//"),
        ("get", "carts?fieldSelector=x=\\,metadata.name=a", "list /carts//"),
        ("get", "namespaces/n/status", "get n/namespaces/n/status"),
        ("create", "namespaces/n/carts/a/proxy/b", "create n/carts/a/proxy"),
        ("delete", "namespaces/n/carts", "deletecollection n/carts//"),
    ],
)
def test_what_is_asked(verb: str, target: str, about: str) -> None:
    assert _about(verb, target) == about


@pytest.mark.parametrize("target", ["carts/a/b/../../../tills", "carts//a", "carts/."])
def test_paths_with_two_readings_are_refused(target: str) -> None:
    with pytest.raises(ApiError, match="no part of the path"):
        _about("get", target)


def test_a_subresource_may_come_before_its_parent_or_have_none() -> None:
    rows = b'[{"name": "a/status"}, {"name": "a", "kind": "A"}, {"name": "pods/rate"}]'
    found = offers.resources(b'{"resources": %s}' % rows, "g", "v1")
    assert [(one["responseKind"]["kind"], len(one["subresources"])) for one in found] == [
        ("A", 1),
        ("", 1),
    ]


@pytest.mark.parametrize(
    "document", [b"<html>", b"[]", b'{"resources": [1]}', b'{"resources": [{"verbs": [1]}]}']
)
def test_what_is_no_list_of_resources(document: bytes) -> None:
    with pytest.raises(ValueError, match="its answer"):
        offers.resources(document, "g", "v1")


def test_uid_and_extras_are_told() -> None:
    assert frontproxy.headers(Identity("a", (), "1", (("b/c", ("d",)),)))[1:] == [
        ("X-Remote-Uid", "1"),
        ("X-Remote-Extra-b%2Fc", "d"),
    ]


def test_all_control_nodes_have_one_front_proxy_authority_of_its_own(tmp_path: Path) -> None:
    clock = Clock()
    cluster = open_authority(tmp_path / "a", clock, random.Random(1))
    said = FrontProxy(cluster).published({})
    front = FrontProxy(cluster)
    assert front.published(said) == said
    foreign = FrontProxy(open_authority(tmp_path / "b", clock, random.Random(1))).published({})
    key = "requestheader-client-ca-file"
    assert front.published({key: said[key] + foreign[key]}) == said
    assert front.published(foreign)[key] != foreign[key]
    for _ in range(2):
        shown = certificates.from_pem(front.shown()[0])
        assert shown.issued_by(certificates.from_pem(said[key].encode()))
        assert not shown.issued_by(cluster.certificate)
        assert clock.now < shown.not_after
        clock.now = shown.not_after
