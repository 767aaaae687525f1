"""Test what bin/ and `apt.py` install, with apt's simulation on a made-up machine with Docker."""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from bundle import BundleError, clone_haproxy
from holdfast.system.packages import apt
from holdfast.system.packages.outside_programs import INSTALL_COMMAND
from tests.ansible.plugins import load
from tests.bundle.apt_sources import source
from tests.tidy.source import ROOT

pytestmark = pytest.mark.skipif(not shutil.which("apt-get"), reason="apt is not installed")

INSTALLED = {
    "containerd.io": "Provides: containerd, runc\nConflicts: containerd, runc\n",
    "docker-ce": "Depends: containerd.io\n",
    "busybox": "",
}
AVAILABLE = {
    "containerd": "",
    "busybox-static": "Conflicts: busybox\n",
    "wireguard-tools": "Recommends: wireguard-modules\n",
    "linux-image-rt": "Provides: wireguard-modules\n",
}


def write_script(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the machine's root. Its apt-get only simulates changes, and logs them in `plan`."""
    write_script(tmp_path / "busybox-static/usr/bin/busybox", "echo static")
    line = source(tmp_path, *((name, "1", fields) for name, fields in AVAILABLE.items()))
    for folder in ("etc/apt/apt.conf.d", "var/lib/apt/lists", "var/cache/apt/archives/partial"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "etc/apt/sources.list").write_text(line)
    (tmp_path / "status").write_text(
        "".join(
            f"Package: {name}\nStatus: install ok installed\n"
            f"Version: 1\nArchitecture: all\n{more}\n"
            for name, more in INSTALLED.items()
        )
    )
    (tmp_path / "apt.conf").write_text(f'Dir "{tmp_path}"; Dir::State::status "{tmp_path}/status";')
    write_script(
        tmp_path / "bin/apt-get",
        f"""case " $* " in *" update "* | *" download "*) ;; *) set -- --simulate "$@" ;; esac
        printf %s "$https_proxy" >{tmp_path}/proxy
        APT_CONFIG={tmp_path}/apt.conf exec {shutil.which("apt-get")} "$@" >>{tmp_path}/plan""",
    )
    write_script(tmp_path / "bin/id", "echo 0")
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:/usr/bin:/bin")
    monkeypatch.setenv("LC_ALL", "C")
    return tmp_path


def shell(machine: Path, command: str) -> subprocess.CompletedProcess[str]:
    """Run a command with the functions of environment.sh, as if `machine` were the clone."""
    script = f'. "$1"; {command}'
    argv = ["sh", "-euc", script, f"{machine}/bin/holdfast", f"{ROOT}/bin/environment.sh"]
    return subprocess.run(argv, capture_output=True, text=True)


def changes(machine: Path) -> list[str]:
    return sorted(re.findall(r"(?m)^(?:Inst|Remv) \S+", (machine / "plan").read_text()))


def test_plain_apt_would_harm_this_machine(machine: Path) -> None:
    shell(machine, "apt-get update; apt-get install containerd busybox-static wireguard-tools")
    assert {"Remv docker-ce", "Remv busybox", "Inst linux-image-rt"} <= {*changes(machine)}


@pytest.mark.parametrize("install", ["install_packages", f"apt-get update; {INSTALL_COMMAND}"])
def test_scripts_and_advice_remove_nothing_and_add_no_kernel(machine: Path, install: str) -> None:
    for package in ("containerd", "busybox-static"):
        result = shell(machine, f"{install} {package}")
        assert result.returncode and "remove is disabled" in result.stderr
    assert shell(machine, f"{install} wireguard-tools").returncode == 0
    assert changes(machine) == ["Inst wireguard-tools"]


def test_the_programs_remove_nothing_and_add_no_kernel(machine: Path) -> None:
    with pytest.raises(apt.AptError, match="remove is disabled"):
        apt.satisfy(["busybox-static"])
    apt.satisfy(["containerd", "runc", "wireguard-tools"])
    assert changes(machine) == ["Inst wireguard-tools"]


def test_the_playbooks_remove_nothing_and_add_no_kernel(machine: Path) -> None:
    release = load("modules/release.py")
    with pytest.raises(release.InstallError, match="remove is disabled"):
        release.install_packages(["containerd"], machine / "bundle")
    release.install_packages(["wireguard-tools"], machine / "bundle")
    assert changes(machine) == ["Inst wireguard-tools"]


def test_the_playbooks_wait_for_the_lock_of_the_lists(machine: Path) -> None:
    with (machine / "var/lib/apt/lists/lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        unlock = threading.Timer(0.5, fcntl.lockf, (lock, fcntl.LOCK_UN))
        unlock.start()
        load("modules/release.py").install_packages(["wireguard-tools"], machine / "bundle")
        unlock.join()
    assert changes(machine) == ["Inst wireguard-tools"]


def test_a_reboot_does_not_interrupt_an_installation(tmp_path: Path) -> None:
    lock = tmp_path / "lock-frontend"
    script = "import fcntl, sys; fcntl.lockf(f := open(sys.argv[1], 'w'), 2); print(); input()"
    command = [sys.executable, "-uc", script, lock]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as dpkg:
        dpkg.stdout.readline()
        with pytest.raises(apt.AptError, match="still running"), apt.excluded(0, lock):
            pytest.fail("the lock is held")
        dpkg.stdin.write(b"\n")
    with apt.excluded(0, lock):
        assert dpkg.returncode == 0


@pytest.mark.parametrize("in_own_unit", [False, True])
def test_apt_gets_the_proxy_but_not_in_arguments(
    machine: Path, monkeypatch: pytest.MonkeyPatch, in_own_unit: bool
) -> None:
    write_script(  # systemd reads double-quoted values as a shell does.
        machine / "bin/systemd-run",
        """case "$*" in *secret*) exit 1 ;; esac
        unset https_proxy HTTPS_PROXY; set -a
        while [ "$1" != env ]; do case $1 in *=EnvironmentFile=*) . "${1##*=}" ;; esac; shift; done
        exec "$@" """,
    )
    monkeypatch.delenv("https_proxy", raising=False)
    monkeypatch.setenv("HTTPS_PROXY", 'http://me:secret$x"\\@127.0.0.1:1')
    apt.satisfy(["runc"], in_own_unit=in_own_unit)
    assert (machine / "proxy").read_text() == os.environ["HTTPS_PROXY"]


def test_a_static_busybox_is_unpacked_beside_a_dynamic_one(machine: Path) -> None:
    assert shell(machine, "require_static_busybox /bin/ls").returncode == 0
    (copy,) = (machine / ".venv/libexec").iterdir()
    assert (copy.name, subprocess.check_output([copy])) == ("busybox", b"static\n")
    assert not changes(machine)
    assert not shell(machine, "require_static_busybox /bin/ls").stderr


def test_a_busybox_that_cannot_be_downloaded_is_explained(machine: Path) -> None:
    (machine / "etc/apt/sources.list").write_text("")
    result = shell(machine, "require_static_busybox /bin/ls")
    assert result.returncode == 1 and "copy a statically linked busybox to" in result.stderr
    assert not list((machine / ".venv/libexec").iterdir())


@pytest.mark.parametrize(
    ("codename", "version", "tried_days_ago", "is_due"),
    [
        ("bookworm", "2.6.12", 8, True),
        ("bookworm", "2.6.12", 6, False),
        ("bookworm", "3.0.11", 8, False),
        ("trixie", "", 8, False),
        ("resolute", "3.2.9", 8, True),
    ],
)
def test_haproxy_is_fetched_weekly_where_it_is_old(
    tmp_path: Path, codename: str, version: str, tried_days_ago: int, is_due: bool
) -> None:
    write_script(tmp_path / "bin/haproxy", f"echo HAProxy version {version}")
    (tmp_path / "os-release").write_text(f"VERSION_CODENAME={codename}\n")
    script = f"""cd "$ROOT"; mkdir .venv; touch -d '-{tried_days_ago} days' .venv/haproxy-tried
        PATH=$ROOT/bin:$PATH; should_fetch_haproxy os-release"""
    assert (shell(tmp_path, script).returncode == 0) == is_due


def test_a_failed_download_of_haproxy_fails_no_command(tmp_path: Path) -> None:
    (tmp_path / "bin").mkdir()
    write_script(tmp_path / ".venv/bin/python", "exit 1")
    script = "should_fetch_haproxy() { :; }; environment() { :; }; environment_with_haproxy run"
    result = shell(tmp_path, script)
    assert result.returncode == 0 and "bin/update-haproxy tries again" in result.stderr


def test_a_failed_download_keeps_the_clones_haproxy(machine: Path) -> None:
    for name in ("used", "unfinished"):
        (machine / f"haproxy/copy-{name}/files").mkdir(parents=True)
    (machine / "libexec").mkdir()
    (machine / "libexec/haproxy.d").symlink_to("../haproxy/copy-used/files")
    with pytest.raises(BundleError, match="Unable to locate package haproxy"):
        clone_haproxy.update(machine, machine / "etc/apt/sources.list")
    assert [path.name for path in machine.glob("haproxy/copy-*")] == ["copy-used"]


def test_programs_in_sbin_or_from_other_packages_are_not_missing(machine: Path) -> None:
    write_script(machine / "bin/containerd", "")
    pairs = "ldconfig:libc-bin containerd:containerd absent:one /absent:two"
    assert shell(machine, f"missing_packages {pairs}").stdout == "one two "


@pytest.mark.parametrize(("codename", "python"), [("jammy", "python3.11"), ("noble", "python3")])
def test_ubuntu_gets_a_new_enough_python(machine: Path, codename: str, python: str) -> None:
    (machine / "os-release").write_text(f"ID=ubuntu\nUBUNTU_CODENAME={codename}\n")
    result = shell(machine, f"python_packages {machine}/os-release")
    assert result.stdout.split() == [python, f"{python}-venv"]


def test_the_lock_has_no_marker_that_is_false_for_a_release_candidate() -> None:
    for path in (ROOT / "requirements").glob("*.txt"):
        assert "python_full_version" not in path.read_text(), path
