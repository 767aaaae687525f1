"""Run a real Docker daemon, as the reference for what `holdfast compose` does and how fast.

The daemon has a network namespace and a mount namespace of its own, so neither its packet rules nor
its files in /run reach the host. Debian's package is unpacked into the user's cache and never
installed, because installing it would start a daemon on the host. Compose comes from conda-forge.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.clients import conda, go_builds
from tests.machines.claims import claim
from tests.machines.namespaces import COMMAND_S, Namespace
from tests.support import waiting
from tests.support.command_line import Result

PACKAGES = ("docker.io", "tini")
"""What is unpacked. containerd, runc and iptables are those that Holdfast needs too."""
_CONTAINERD = """version = 2
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
root = "{directory}/containerd"
state = "{directory}/containerd-state"
[grpc]
address = "{directory}/containerd.sock"
"""
# The daemon stops first, because it needs containerd to stop the containers.
_DAEMONS = """mount -t tmpfs tmpfs /run && hostname "$2" || exit
containerd --config "$1/containerd.toml" & containerd=$!
dockerd --config-file "$1/daemon.json" & dockerd=$!
trap 'kill $dockerd' TERM
wait $dockerd; wait $dockerd
kill $containerd; wait
"""


class DockerDaemon:
    """A runner for commands in the daemon's network namespace `home`, where it publishes ports."""

    def __init__(self, home: Namespace, directory: Path) -> None:
        self.home = home
        self.directory = directory
        """Holds the daemon's files. Whatever else is put there is removed with it."""
        programs = go_builds.cached("docker.io", _unpack)
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("DOCKER_")}
        self.environment = {
            **inherited,
            "PATH": f"{programs}/usr/sbin:{programs}/usr/bin:{os.environ['PATH']}",
            "DOCKER_HOST": f"unix://{directory}/docker.sock",
            "DOCKER_CONFIG": str(directory / "client"),
        }
        """The environment in which `docker` and Compose use this daemon."""
        self.compose_program = str(conda.program("docker-compose"))

    def attempt(self, *argv: str, stdin: str = "", timeout_s: float = COMMAND_S) -> Result:
        """Run a command that may fail."""
        return Result.of(
            self.home.attempt(*argv, stdin=stdin, environment=self.environment, timeout_s=timeout_s)
        )

    def docker(self, *arguments: str) -> str:
        """Run `docker`, which must succeed, and return its standard output."""
        return self.attempt("docker", *arguments).require_success()

    def compose(self, *arguments: str) -> str:
        """Run Docker Compose, which must succeed, and return its standard output."""
        return self.attempt(self.compose_program, *arguments).require_success()

    def versions(self) -> str:
        """Return a text that changes with the version of the daemon or of Compose."""
        daemon = self.docker("version", "--format={{.Server.Version}}").strip()
        # conda-forge's build calls its version "dev".
        return f"{daemon}, Compose of {Path(self.compose_program).stat().st_size} bytes"


@contextlib.contextmanager
def started_docker(name: str = "docker") -> Iterator[DockerDaemon]:
    """Yield a daemon without images, and remove it with all that it has created afterwards.

    `name` is its host name, and the short name of its network namespace.
    """
    with claim() as directory:
        home = Namespace(directory.name, name)
        home.make()
        daemon, log = DockerDaemon(home, directory), directory / "daemon.log"
        (directory / "containerd.toml").write_text(_CONTAINERD.format(directory=directory))
        (directory / "daemon.json").write_text(json.dumps(_settings(directory)))
        private = ("unshare", "--mount", "--uts", "--propagation=slave")
        argv = (*home.entering, *private, "sh", "-c", _DAEMONS, "sh", str(directory), name)
        with _running(argv, daemon.environment, log) as process:
            socket = directory / "docker.sock"
            waiting.until(lambda: socket.exists() or process.poll() is not None, "Docker listens")
            assert daemon.attempt("docker", "version").code == 0, log.read_text()
            try:
                yield daemon
            finally:
                if containers := daemon.docker("ps", "--all", "--quiet").split():
                    daemon.attempt("docker", "rm", "--force", *containers)


def _settings(directory: Path) -> dict[str, object]:
    return {
        "hosts": [f"unix://{directory}/docker.sock"],
        "containerd": f"{directory}/containerd.sock",
        "data-root": f"{directory}/data",
        "exec-root": f"{directory}/exec",
        "pidfile": f"{directory}/docker.pid",
        "deprecated-key-path": f"{directory}/key.json",
        "cgroup-parent": f"/{directory.name}",
        "exec-opts": ["native.cgroupdriver=cgroupfs"],
        "group": "root",
        # Lowering the score needs CAP_SYS_RESOURCE, which a test machine may lack.
        "oom-score-adjust": 0,
        # The namespace has no way out, so a question about another name should fail at once.
        "dns": ["127.0.0.1"],
        # The default pools have room for only 31 networks.
        "default-address-pools": [{"base": "172.20.0.0/14", "size": 24}],
    }


@contextlib.contextmanager
def _running(
    argv: Sequence[str], environment: dict[str, str], log: Path
) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as output:
        process = subprocess.Popen(
            argv,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,  # After Ctrl-C, the daemon still has to remove its containers.
        )
    try:
        yield process
    finally:
        process.terminate()
        process.wait(COMMAND_S)


def _unpack(folder: Path) -> None:
    """Put the files of the packages into a new folder. The downloads stay beside it."""
    download = ["apt-get", "download", *PACKAGES]
    result = subprocess.run(download, cwd=folder.parent, capture_output=True, text=True)
    Result.of(result).require_success()
    for package in folder.parent.glob("*.deb"):
        subprocess.run(["dpkg", "-x", package, folder], check=True)
