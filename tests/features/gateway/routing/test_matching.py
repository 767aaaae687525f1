"""The normal forms of hosts and paths. An integration test compares the rest with the router."""

import pytest

from holdfast.api.features.gateway.routing.matching import (
    matching_hostnames,
    normalize_host,
    normalize_path,
)


@pytest.mark.parametrize(
    ("header", "host"),
    [("Shop.Example.:8080", "shop.example"), ("[::1]:80", "[::1]"), ("", ""), ("a b", None)],
)
def test_hosts(header: str, host: str | None) -> None:
    assert normalize_host(header) == host


@pytest.mark.parametrize(
    ("raw", "path"),
    [
        ("/", b"/"),
        ("//a///b/", b"/a/b/"),
        ("/public/%2E%2e%2Fadmin", b"/admin"),
        ("/../a/b/..", b"/a/"),
        ("/%252e%zz", b"/%2e%zz"),
        ("/a/..;/b", None),
        ("/a/..%5Cb", None),
        ("/a%00", None),
        ("*", None),
    ],
)
def test_paths(raw: str, path: bytes | None) -> None:
    assert normalize_path(raw) == path


def test_a_wildcard_of_an_ingress_matches_one_label() -> None:
    assert matching_hostnames("a.b.c", ingress=True) == ["a.b.c", "*.b.c", ""]
    assert matching_hostnames("a.b.c", ingress=False) == ["a.b.c", "*.b.c", "*.c", ""]
