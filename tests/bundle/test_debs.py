"""Test fetching Debian packages for a bundle, with the host's apt and a small local repository."""

from __future__ import annotations

from pathlib import Path

import pytest

from bundle import BundleError
from bundle.debs import Apt, Package
from tests.bundle.apt_sources import source

pytestmark = pytest.mark.integration


@pytest.fixture
def repository(tmp_path: Path) -> str:
    """Return an apt source in which `server` depends on `library`, whose version has an epoch."""
    return source(tmp_path, ("library", "2:1.4-1", ""), ("server", "0.9", "Depends: library\n"))


def test_fetched_packages_form_a_complete_repository(repository: str, tmp_path: Path) -> None:
    apt = Apt(tmp_path / "apt", "amd64", [repository])
    chosen = apt.choose(["server"])
    assert chosen == [Package("library", "2:1.4-1", "all"), Package("server", "0.9", "all")]
    apt.fetch(chosen, tmp_path / "debs")
    names = [path.name for path in sorted((tmp_path / "debs").iterdir())]
    assert names == ["Packages", "library_1.4-1_all.deb", "server_0.9_all.deb"]

    reopened = Apt(tmp_path / "apt", "amd64", [f"deb [trusted=yes] file:{tmp_path / 'debs'} ./"])
    assert reopened.choose(["server"]) == chosen


def test_error_names_a_missing_package(repository: str, tmp_path: Path) -> None:
    apt = Apt(tmp_path / "apt", "amd64", [repository])
    with pytest.raises(BundleError, match=r"^apt: Unable to locate package client$"):
        apt.choose(["server", "client"])


def test_error_names_a_missing_repository(tmp_path: Path) -> None:
    apt = Apt(tmp_path / "apt", "amd64", [f"deb [trusted=yes] file:{tmp_path / 'none'} ./"])
    with pytest.raises(BundleError, match=r"none.*\(--sources FILE names other apt sources\)$"):
        apt.choose(["server"])
