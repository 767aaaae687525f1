"""Test what the README's two commands say to a user, or in a container, that cannot run pods."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.cli.cluster import settings
from tests.tidy.source import ROOT

pytestmark = pytest.mark.integration

USER = ("unshare", "--user")  # It is nobody, but can still read the clone.
CONTAINER = (
    "unshare",
    "--net",
    "setpriv",
    "--bounding-set=-sys_admin,-net_admin",
    "--inh-caps=-all",
)
READ_ONLY = (
    *("unshare", "--net", "--mount", "sh", "-ec"),
    'mount -rt tmpfs none /sys/fs/cgroup; mount -r --bind /proc/sys /proc/sys; exec "$@"',
    "sh",
)


def run(*argv: str | Path) -> tuple[int, str]:
    result = subprocess.run(argv, capture_output=True, text=True, cwd=ROOT)
    return result.returncode, result.stdout + result.stderr


@pytest.fixture
def launcher(tmp_path: Path) -> Path:
    """Return bin/holdfast in a clone where it stops instead of creating the environment."""
    for folder in ("bin", "cli/cluster"):
        shutil.copytree(ROOT / folder, tmp_path / folder)
    with (tmp_path / "bin/environment.sh").open("a") as file:
        file.write("environment() { echo installing; exit; }\n")
    return tmp_path / "bin/holdfast"


@pytest.mark.parametrize(
    ("prefix", "expected"),
    [
        (USER, "needs root: run it with sudo"),
        (CONTAINER, "needs CAP_NET_ADMIN, CAP_SYS_ADMIN: run it outside this container"),
        (READ_ONLY, "needs a writable /sys/fs/cgroup, a writable /proc/sys/net: run it outside"),
    ],
)
def test_up_says_what_is_missing_before_it_changes_anything(
    launcher: Path, prefix: tuple[str, ...], expected: str
) -> None:
    arguments = ("up", "--data-dir=/proc/holdfast")  # Any attempt to write there would fail.
    code, early = run(*prefix, launcher, *arguments)
    assert code == 1 and expected in early and "--runtime hollow" in early
    code, late = run(*prefix, sys.executable, "-m", "holdfast.cli.main", *arguments)
    assert code == 1 and early.removeprefix("holdfast: ").replace(str(launcher), "holdfast") in late


def test_everything_without_pods_needs_no_privileges(launcher: Path, tmp_path: Path) -> None:
    settings.save(settings.LocalClusterSettings(tmp_path, runtime="hollow"))
    resume = (f"up --data-dir {tmp_path}", f"up --data-dir={tmp_path}")
    for arguments in ("", "get pods", "up --help", "up --runtime hollow", *resume):
        assert run(*USER, launcher, *arguments.split()) == (0, "installing\n")


def test_tests_that_need_privileges_are_reported_as_skipped() -> None:
    tests = ("tests/integration/node/test_mtu.py", "tests/bundle/test_debs.py")
    options = ("-qrs", "-p", "no:cacheprovider")
    code, output = run(*CONTAINER, sys.executable, "-m", "pytest", *options, *tests)
    assert code == 0 and " passed, " in output and "needs CAP_NET_ADMIN, CAP_SYS_ADMIN" in output
