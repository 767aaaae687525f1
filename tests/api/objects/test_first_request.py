"""Test the annotation of the first request, and the sentences about failed probes."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from holdfast.api.objects import first_request, probe_failures
from holdfast.api.objects.first_request import FirstRequest
from holdfast.api.objects.probe_failures import ProbeCause


@pytest.mark.parametrize(
    ("host", "is_https", "scheme", "header"),
    [
        ("shop.example.com", True, "https", "shop.example.com"),
        ("*.example.com", False, "http", "www.example.com"),
        ("fd00::1", False, "http", "[fd00::1]"),
    ],
)
def test_a_generated_value_is_valid(host: str, is_https: bool, scheme: str, header: str) -> None:
    text = first_request.annotation("web", host, 8000, is_https=is_https)
    assert first_request.parse(text) == FirstRequest("web", scheme, header, 8000, "/")


@pytest.mark.parametrize(
    "text",
    [
        "",
        "http://a:80/",
        "web=ftp://a:80/",
        "web=http://a/",
        "web=http://a:0/",
        "web=http://a:65536/",
        "web=http://user@a:80/",
        "web=http://a:80@b/",
        "web=http://a:80/x y",
        "web=http://a:80/\n",
        "web=http://a:80/" + "x" * 1024,
    ],
)
def test_invalid_values(text: str) -> None:
    assert first_request.parse(text) is None


ADDRESS, PORT = ProbeCause.OTHER_ADDRESS, ProbeCause.OTHER_PORT


@pytest.mark.parametrize(
    ("sockets", "sentence", "causes"),
    [
        ([], "", []),
        ([("0.0.0.0", 8080)], "", []),
        ([("::", 8080), ("127.0.0.1", 8080)], "", []),
        ([("127.0.0.1", 8080), ("::", 9229)], "it listens only on 127.0.0.1:8080", [ADDRESS]),
        ([("::1", 8080)], "it listens only on [::1]:8080", [ADDRESS]),
        ([("::", 3000), ("0.0.0.0", 3000)], "it listens on port 3000, not on 8080", [PORT]),
        ([("10.0.0.9", 81), ("::", 80)], "it listens on ports 80, 81, not on 8080", [PORT]),
        (
            [("127.0.0.1", 3000)],
            "it listens only on 127.0.0.1:3000, not on port 8080",
            [ADDRESS, PORT],
        ),
    ],
)
def test_listeners(sockets: list[tuple[str, int]], sentence: str, causes: list[ProbeCause]) -> None:
    parsed = [(ip_address(address), port) for address, port in sockets]
    message = probe_failures.add_listeners("refused", parsed, "10.0.0.9", 8080)
    assert message == (f"refused; {sentence}" if sentence else "refused")
    assert probe_failures.listeners_in(message) == sentence
    assert probe_failures.causes_in(message) == causes
