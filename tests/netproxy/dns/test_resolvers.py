"""Test how upstream DNS servers are read from resolv.conf, excluding netproxy's own address."""

from __future__ import annotations

from pathlib import Path

from holdfast.netproxy.dns.upstream import servers_of, upstreams

TEXT = """# a comment
search example.org
nameserver 10.96.0.10
nameserver 192.168.7.53
  nameserver fd00::53
nameserver nonsense
nameserver
nameserver 0.0.0.0
options ndots:5
"""


def test_the_servers_of_a_file() -> None:
    assert servers_of(TEXT) == ["10.96.0.10", "192.168.7.53", "fd00::53"]


def test_own_address_is_excluded(tmp_path: Path) -> None:
    file = tmp_path / "resolv.conf"
    file.write_text(TEXT)
    assert upstreams(("10.96.0.10",), [file]) == ("192.168.7.53", "fd00::53")


def test_upstream_servers_of_a_stub_resolver_are_used(tmp_path: Path) -> None:
    stub, real = tmp_path / "stub", tmp_path / "real"
    stub.write_text("nameserver 127.0.0.53\n")
    assert upstreams((), [stub, real]) == ("127.0.0.53",)
    real.write_text("nameserver 192.168.7.53\n")
    assert upstreams((), [stub, real]) == ("192.168.7.53",)


def test_a_missing_file_gives_no_servers(tmp_path: Path) -> None:
    assert upstreams((), [tmp_path / "missing"]) == ()
