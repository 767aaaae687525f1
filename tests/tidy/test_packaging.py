"""The lock files agree with pyproject.toml, and the Ansible collection has the release's number."""

from __future__ import annotations

import tomllib
from importlib import metadata

import pytest
import yaml
from packaging.requirements import Requirement

from holdfast.api import release
from tests.tidy import lock_files
from tests.tidy.source import ROOT

PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
EXTRAS = PYPROJECT["project"]["optional-dependencies"]
RUN = PYPROJECT["project"]["dependencies"]
BUNDLE = RUN + EXTRAS["bundle"] + PYPROJECT["build-system"]["requires"]
DECLARED = {"run": RUN, "bundle": BUNDLE, "dev": BUNDLE + EXTRAS["dev"]}
"""The requirements that each lock file must satisfy."""


def _wheel(name: str, version: str, requires: list[str]) -> lock_files.Wheel:
    return lock_files.Wheel(name, version, tuple(map(Requirement, requires)))


@pytest.mark.parametrize("name", DECLARED)
def test_a_lock_file_has_exactly_the_packages_that_are_needed(name: str) -> None:
    """Indirect requirements come from the installed packages, so no network is needed."""
    locked = {"holdfast": _wheel("holdfast", release.BASE_VERSION, DECLARED[name])}
    for package in lock_files.select(lock_files.read(ROOT / f"requirements/{name}.txt"), {}):
        installed = next(iter(metadata.distributions(name=package.name)), None)
        requires = installed.requires if installed else None
        locked[package.name] = _wheel(package.name, package.version, requires or [])
    needed, missing = lock_files.closure(locked["holdfast"], locked, {})
    assert not missing, f"requirements/{name}.txt lacks packages: run bin/lock"
    assert needed == locked.keys(), f"requirements/{name}.txt has unused packages: run bin/lock"


@pytest.mark.parametrize("name", DECLARED)
def test_a_lock_file_has_hashes_and_names_no_registry(name: str) -> None:
    path = ROOT / f"requirements/{name}.txt"
    assert "/" not in path.read_text().partition("\n")[2]
    assert all(package.hashes for package in lock_files.read(path))


def test_all_architectures_need_the_same_packages() -> None:
    """pip evaluates markers for the builder's architecture, also in a build for another one."""
    assert "platform_machine" not in (ROOT / "requirements/run.txt").read_text()


def test_the_ansible_collection_has_the_releases_number() -> None:
    galaxy = yaml.safe_load((ROOT / "ansible/galaxy.yml").read_text())
    assert galaxy["version"] == release.BASE_VERSION
