"""Test the version skew policy, data format compatibility and the name of a release."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.api import build_info, release
from holdfast.api.features.upgrades import plan
from holdfast.api.release import UNREPORTED, Release


@pytest.mark.parametrize(
    ("one", "other", "exceeds_skew"),
    [
        ("0.2.0", "0.1.0", False),
        ("0.1.0", "0.2.7-3f2a1b0c9d8e", False),
        ("0.2.0-3f2a1b0c9d8e", "0.3.0+g1a2b3c4d.dirty", False),
        ("0.1.0", "0.3.0", True),
        ("1.2.0", "0.2.0", True),
        ("unknown", "0.3.0", False),
    ],
)
def test_adjacent_minor_releases_are_within_the_skew_policy(
    one: str, other: str, *, exceeds_skew: bool
) -> None:
    assert release.exceeds_skew(one, other) is exceeds_skew


@pytest.mark.parametrize("version", ["0.5.0", "v0.5.0+gbbd23dd5", "0.10.0", "1.0.0", "", "unknown"])
def test_a_supported_or_unknown_version_passes(version: str) -> None:
    assert release.why_too_old("it", version) == ""


def test_an_older_version_gets_the_step_to_take() -> None:
    assert release.why_too_old("machine a", "v0.4.0+g49499a5d") == (
        "machine a runs holdfast 0.4.0+g49499a5d, which is no longer supported: "
        "upgrade it to 0.5.0 first"
    )


def test_a_deploy_waits_for_its_format():
    assert "holdfast upgrade finish" in release.why_no_deploy(release.OLDEST_FORMAT)
    assert release.why_no_deploy(release.KNOWN) == ""


def test_an_upgrade_starts_from_the_oldest_release_and_its_format() -> None:
    assert plan.why_unsupported("0.5.0", 13) == ""
    assert "upgrade it to 0.5.0 first" in plan.why_unsupported("0.4.0", 12)
    assert "run `holdfast upgrade finish` first" in plan.why_unsupported("0.5.0", 12)


def test_incompatibility_message_names_both_data_formats() -> None:
    assert release.incompatibility(UNREPORTED, release.FIRST) == ""
    assert release.incompatibility(Release("0.3.0", 3), 2) == ""
    message = (
        "format 2 is written here, and holdfast 0.1.0 knows formats up to 1: use a newer release"
    )
    assert release.incompatibility(UNREPORTED, 2) == message


def test_a_release_from_a_bundle_has_the_bundles_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    (tmp_path / "manifest.json").write_text('{"release": "0.2.0-3f2a1b0c9d8e", "packages": []}')
    assert build_info.version.__wrapped__() == "0.2.0-3f2a1b0c9d8e"
    (tmp_path / "manifest.json").write_text("{}")
    assert build_info.version.__wrapped__().startswith(f"{release.BASE_VERSION}+")


def _git(folder: Path, *arguments: str | Path) -> str:
    """Run Git without the user's configuration."""
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
    environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    command = ["git", *identity, *arguments]
    return subprocess.check_output(command, cwd=folder, env=environment, text=True)


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """Return a repository with two commits and no tags."""
    root = tmp_path / "clone"
    (root / "ansible").mkdir(parents=True)
    shutil.copy(build_info.SOURCE_ROOT / ".gitattributes", root)
    (root / ".git-commit").write_text("$Format:%H$\n")
    _git(root, "init")
    for name in ("program.py", "ansible/inventory.yaml"):
        (root / name).touch()
        _git(root, "add", ".")
        _git(root, "commit", "-m", name)
    return root


def _clean_version(clone: Path) -> str:
    return f"{release.BASE_VERSION}+g{_git(clone, 'rev-parse', 'HEAD')[:8]}"


def test_all_copies_of_a_commit_have_one_version(clone: Path, tmp_path: Path) -> None:
    _git(tmp_path, "clone", "--depth=1", clone.as_uri(), "shallow")
    _git(clone, "worktree", "add", tmp_path / "worktree")
    _git(clone, "archive", "--output", tmp_path / "archive.zip", "HEAD")
    shutil.unpack_archive(tmp_path / "archive.zip", tmp_path / "archive")
    for name in ("clone", "shallow", "worktree", "archive"):
        assert build_info.source_version(tmp_path / name) == _clean_version(clone), name


@pytest.mark.parametrize(
    ("name", "suffix"), [("program.py", ".dirty"), ("ansible/inventory.yaml", ""), ("new.yaml", "")]
)
def test_only_a_change_to_the_product_is_dirty(clone: Path, name: str, suffix: str) -> None:
    (clone / name).write_text("changed")
    assert build_info.source_version(clone) == _clean_version(clone) + suffix


@pytest.mark.skipif(os.geteuid() != 0, reason="changing a file's owner needs root")
def test_another_users_clone_is_read_and_not_written(clone: Path) -> None:
    expected = _clean_version(clone)
    subprocess.run(["chown", "-R", "65534", clone], check=True)
    assert build_info.source_version(clone) == expected
    assert {path.stat().st_uid for path in clone.rglob("*")} == {65534}


def test_an_enclosing_repository_is_ignored(clone: Path) -> None:
    assert build_info.source_version(clone / "ansible") == f"{release.BASE_VERSION}+unknown"


@pytest.mark.skipif(not shutil.which("git", path=os.defpath), reason="Git is not in /usr/bin")
def test_the_environment_has_no_effect(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = _clean_version(clone)
    monkeypatch.setenv("PATH", str(clone))
    monkeypatch.setenv("GIT_INDEX_FILE", str(clone / "other"))
    assert build_info.source_version(clone) == expected
