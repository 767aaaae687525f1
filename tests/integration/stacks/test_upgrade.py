"""A project that the last release has deployed is upgraded under steady visits.

nginx resolves the names of the two services behind it only once. One shows a variable and a word of
its command, and the other a file of its volume. So a visit fails if any of that is lost.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.stacks.visitors import StackBrowser, steady_visits
from tests.integration.upgrades.installation import CONTROL_NODES, NODES, UpgradableCluster
from tests.integration.versions import builds
from tests.machines.light import public_images
from tests.support.cluster import HOLDFAST, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

HOST = "shop.example.com"
COMMAND_S = 600
_NGINX = """
daemon off;
user nginx;
pid /tmp/nginx.pid;
events {}
http { server {
    listen 80;
    location / { proxy_pass http://code:8080; }
    location /stored { proxy_pass http://store:8080; }
} }
"""
_SERVE = "trap 'sleep 3; exit' TERM; httpd -f -p 8080 -h {} & wait"


def write_project(folder: Path, version: str) -> str:
    """Write the Compose file, and return the flag that names it."""
    busybox = {"image": "busybox:1.37", "restart": "always"}
    check = {"test": "wget -q -O /dev/null http://127.0.0.1:8080", "interval": "1s"}
    page = f'mkdir -p /www; echo "{version} $$COLOR ${{PASSWORD}}" >/www/index.html'
    rows = "cd /data; [ -e stored ] || cat /proc/sys/kernel/random/uuid >stored; touch index.html"
    services = {
        "web": {
            "image": "nginx:1.28",
            "restart": "always",
            "stop_signal": "SIGQUIT",
            "configs": [{"source": "nginx", "target": "/etc/nginx/nginx.conf"}],
            "depends_on": {name: {"condition": "service_healthy"} for name in ("code", "store")},
            "deploy": {"update_config": {"monitor": "3s"}},
            "x-holdfast": {"hosts": [HOST], "port": 80, "issuer": "cluster-ca"},
        },
        "code": busybox
        | {
            "command": ["sh", "-c", f"{page}; {_SERVE.format('/www')}"],
            "environment": {"COLOR": "red"},
            "healthcheck": check,
        },
        "store": busybox
        | {
            "command": ["sh", "-c", f"{rows}; {_SERVE.format('/data')}"],
            "volumes": ["data:/data"],
            "healthcheck": check,
        },
    }
    project = {
        "services": services,
        "volumes": {"data": {}},
        "configs": {"nginx": {"content": _NGINX}},
    }
    (folder / "compose.yaml").write_text(json.dumps({"name": "shop", **project}))
    (folder / ".env").write_text("PASSWORD=hunter2\n")
    return f"--file={folder / 'compose.yaml'}"


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[UpgradableCluster]:
    with cluster() as local, node_address(local):
        yield UpgradableCluster(local, tmp_path)


def containers(lab: UpgradableCluster) -> dict[str, str]:
    """Return the service of each running container."""
    return {
        status["containerID"]: status["name"]
        for pod in lab.items("pods")
        for status in pod["status"].get("containerStatuses", ())
    }


def browser(lab: UpgradableCluster, ca_file: Path) -> StackBrowser:
    ingress = lab.get("ingress", "web")
    ca_file.write_bytes(base64.b64decode(lab.get("secret", "web-tls")["data"]["ca.crt"]))
    address = ingress["status"]["loadBalancer"]["ingress"][0]["ip"]
    return StackBrowser(lab.home, address, HOST, ca_file)


def test_an_upgraded_application_loses_no_request_and_is_changed_and_undone(
    lab: UpgradableCluster, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    def holdfast(*arguments: str) -> str:
        return lab.run(HOLDFAST, *arguments, timeout_s=COMMAND_S)

    lab.install(builds.released(tmp_path_factory.mktemp("release")))
    lab.up()
    for image in ("busybox:1.37", "nginx:1.28"):
        lab.import_image(public_images.archive(image))
    holdfast("annotate", "namespace/kube-system", "holdfast.dev/gateway-host-ports=80,443")
    holdfast("deploy", write_project(tmp_path, "first"))
    holdfast("deploy", write_project(tmp_path, "second"))
    holdfast("app", "set", "COLOR=blue", "--service=code")
    until(lambda: len(lab.items("pods")) == 3, "the earlier pods are gone", 120, 1)

    with browser(lab, tmp_path / "ca.crt") as visitor:
        stored, before = visitor.visit("/stored").text, containers(lab)

        def read_page(own: StackBrowser) -> None:
            assert own.visit("/").text.endswith(" hunter2\n")

        def read_data(own: StackBrowser) -> None:
            assert own.visit("/stored").text == stored

        def expect(text: str) -> None:
            until(lambda: len(lab.items("pods")) == 3, "the earlier pods are gone", 120, 1)
            assert visitor.visit("/").text == f"{text} hunter2\n"
            assert not counts.failures

        def restart(program: str, name: str) -> None:
            lab.restart(program, name)
            wanted = counts.answered + 20
            until(lambda: counts.answered >= wanted, "further answers", 120, 0.5)
            assert not counts.failures, f"while {name}'s {program} restarted"

        with steady_visits(visitor, read_page, read_data) as counts:
            lab.install(builds.CURRENT)
            for name in CONTROL_NODES:
                holdfast("member", "wait", "--spare", name)
                restart("control", name)
                holdfast("member", "wait", name)
            for node in NODES:
                for program in ("node", "netproxy", "gateway"):
                    if lab.runs(program, node):
                        restart(program, node)
            expect("second blue")
            assert containers(lab) == before
            assert holdfast("app", "releases").count("Succeeded") == 3
            assert "hunter2" not in holdfast("get", "applications,applicationreleases", "-o=yaml")

            holdfast("app", "set", "COLOR=green", "--service=code")
            expect("second green")
            holdfast("upgrade", "finish")
            holdfast("deploy", write_project(tmp_path, "third"))
            expect("third green")
            holdfast("app", "undo", "1", "--variables=restore")
            expect("first red")
        assert "store" in [before[name] for name in before.keys() & containers(lab).keys()]
