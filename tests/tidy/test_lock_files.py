"""Test how the check of the lock files follows requirements."""

from __future__ import annotations

from packaging.requirements import Requirement

from tests.tidy.lock_files import Wheel, closure

BOOKWORM_MARKERS = {"python_version": "3.11"}
TRIXIE_MARKERS = {"python_version": "3.13"}


def wheel(name: str, *requires: str, version: str = "1.0") -> Wheel:
    return Wheel(name, version, tuple(map(Requirement, requires)))


def wheels(*entries: Wheel) -> dict[str, Wheel]:
    return {entry.name: entry for entry in entries}


def test_markers_are_evaluated_for_the_target() -> None:
    product = wheel(
        "product", 'backport; python_version < "3.13"', 'fresh; python_version >= "3.13"'
    )
    available = wheels(product, wheel("backport"))
    assert closure(product, available, BOOKWORM_MARKERS) == ({"product", "backport"}, [])
    assert closure(product, available, TRIXIE_MARKERS) == ({"product"}, ["fresh"])


def test_extras_add_their_dependencies() -> None:
    product = wheel("product", "server[tls]", 'ruff; extra == "dev"')
    server = wheel("server", 'crypto>=2; extra == "tls"', "product")
    available = wheels(product, server, wheel("crypto", version="1.9"))
    assert closure(product, available, BOOKWORM_MARKERS) == ({"product", "server"}, ["crypto>=2"])
    available |= wheels(wheel("crypto", version="2.1"))
    assert closure(product, available, BOOKWORM_MARKERS) == ({"product", "server", "crypto"}, [])


def test_package_names_are_normalized() -> None:
    product = wheel("product", "Prometheus_Client")
    needed, missing = closure(
        product, wheels(product, wheel("prometheus-client")), BOOKWORM_MARKERS
    )
    assert (needed, missing) == ({"product", "prometheus-client"}, [])
