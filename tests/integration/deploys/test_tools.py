"""A developer builds and pushes with each container tool that the guides name.

Docker is tested only where it is installed, because its package starts a daemon on the host.
"""

import contextlib
import re
import shlex

import pytest

from tests.machines.light.docker_daemons import docker_daemon
from tests.support.cluster import HOLDFAST, cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

START = "trap exit TERM; echo %s >/index.html; /busybox httpd -f -p 8080 -h / & wait"


@pytest.fixture(scope="module")
def lab():
    # With one node, the API would be on loopback, where Docker does not verify certificates.
    with cluster() as running:
        running.run(HOLDFAST, "up", "--detach", "--nodes=2", timeout_s=600)
        ports = "holdfast.dev/gateway-host-ports=80,443"
        running.holdfast("annotate", "--overwrite", "namespace/kube-system", ports)
        yield running


@pytest.fixture(params=["buildah", "podman", "docker"])
def tool(request, lab, folder, tmp_path, monkeypatch):
    is_docker = request.param == "docker"
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "auth").write_text("{}")
    monkeypatch.setenv("REGISTRY_AUTH_FILE", str(tmp_path / "auth"))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/docker/socket")
    daemon = docker_daemon(tmp_path / "docker", lab.home.entering)
    with daemon if is_docker else contextlib.nullcontext():
        yield request.param


def test_what_a_tool_builds_or_pushes_runs(lab, tool, folder, tmp_path):
    developer = HOLDFAST, f"--kubeconfig={tmp_path}/config"
    lab.holdfast("user", "add", tool, "-n", tool, f"--file={tmp_path}/config")

    def deploy(*arguments):
        flags = f"--host={tool}.test", "--issuer=none"
        return lab.run(*developer, "deploy", *arguments, *flags, timeout_s=600)

    def page():
        address = lab.run(*developer, "get", "ingress/web", "-o=jsonpath={..ingress[0].ip}")
        return lab.run("curl", "-sm5", "--noproxy", "*", f"-HHost: {tool}.test", address).strip()

    for release in ("one", "two"):
        (folder / "start").write_text(START % release)
        output = deploy(str(folder), f"--builder={tool}")
        assert page() == release
    assert re.search(r"\([0-9.]+(B|Ki) sent of", output), output

    login = lab.attempt(*developer, "image", "login", tool)
    if tool == "docker":
        advice = re.search(r"sudo (cp .*) /etc/docker/", login.stderr)[1]
        lab.run(*shlex.split(advice), str(tmp_path / "docker"))
    assert login.returncode == 0, login.stderr
    remote = re.search(r"Push to (\S+)NAME:TAG", login.stdout)[1] + "web:3"
    assert not remote.startswith("127.")
    (folder / "start").write_text(START % "three")
    with (folder / "Dockerfile").open("a") as file:  # Docker sends all layers at once.
        file.writelines(f"COPY start /{number}\n" for number in range(24 * (tool == "docker")))
    lab.run(tool, "build", f"--tag={remote}", str(folder), timeout_s=600)
    lab.run(tool, "push", remote)
    deploy("--image=holdfast.internal/web:3")
    assert page() == "three"
