"""Run a private Docker daemon, with the containerd image store if it has one."""

import contextlib
import json
import shutil
import subprocess

import pytest

from tests.support.waiting import until


@contextlib.contextmanager
def docker_daemon(directory, entering=("unshare", "--net")):
    """Run a daemon whose /etc/docker is `directory`, and yield its DOCKER_HOST."""
    if not shutil.which("dockerd"):
        pytest.skip("Docker is not installed")
    directory.mkdir()
    host = f"unix://{directory}/socket"
    version = subprocess.check_output(["dockerd", "--version"], text=True).split()[2]
    has_store = int(version.partition(".")[0]) >= 25
    settings = {
        "hosts": [host],
        "data-root": f"{directory}/data",
        "features": {"containerd-snapshotter": has_store},
        "storage-driver": "native" if has_store else "vfs",
        "bridge": "none",
        "iptables": False,
        "ip6tables": False,
        "log-level": "error",
    }
    (directory / "daemon.json").write_text(json.dumps(settings))
    script = 'mount --bind "$0" /etc/docker && mount -t tmpfs run /run && exec dockerd'
    with subprocess.Popen(
        (*entering, "unshare", "--mount", "sh", "-c", script, directory)
    ) as child:
        try:
            probe = "docker", f"--host={host}", "version"
            until(lambda: not subprocess.run(probe, capture_output=True).returncode, "Docker", 120)
            yield host
        finally:
            child.terminate()
