"""A one-node cluster that pulls all images from a local mirror, and a kubectl for it."""

from __future__ import annotations

import contextlib
import json
import shutil
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

from holdfast.cli.cluster import network
from holdfast.cli.cluster.settings import LocalClusterSettings
from tests.clients.addons import builds
from tests.clients.conformance import registry
from tests.machines.namespaces import Namespace
from tests.support import waiting
from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address

TEST_TIMEOUT_S = 3 * 3600
"""The limit for a test, which builds its programs the first time."""
WAIT_S = 600
"""The limit for one step of a test."""
_POLL_S = 2
_NODE, _NODE_CIDR = "node-1", "10.89.1.0/24"
_REGISTRIES = ("docker.io", "ghcr.io", "quay.io", "registry.k8s.io", "us-central1-docker.pkg.dev")


class AddonCluster:
    """Runs kubectl and other clients against a cluster, as its administrator."""

    def __init__(self, lab: Cluster, kubectl: Path) -> None:
        self._lab = lab
        self.host = lab.home
        """The network namespace of the machine that runs the cluster."""
        self._kubectl = (str(kubectl), f"--cache-dir={lab.data_dir.parent / 'kubectl-cache'}")

    def run(self, *argv: str, stdin: str = "") -> str:
        """Run a command that must succeed, and return its standard output."""
        return self._lab.run(*argv, stdin=stdin, timeout_s=2 * WAIT_S)

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        """Run kubectl, which must succeed, and return its standard output."""
        return self.run(*self._kubectl, *arguments, stdin=stdin)

    def error_of(self, *arguments: str, stdin: str = "") -> str:
        """Run kubectl, and return its error message, which is empty if it succeeded."""
        result = self._lab.attempt(*self._kubectl, *arguments, stdin=stdin, timeout_s=WAIT_S)
        return result.stderr if result.returncode else ""

    def get(self, *arguments: str) -> Any:
        """Return the object or list that `kubectl get` prints."""
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def apply(self, manifests: str) -> None:
        """Apply YAML documents on the server."""
        self.kubectl("apply", "--server-side", "--filename=-", stdin=manifests)

    def apply_when_admitted(self, manifests: str) -> None:
        """Apply YAML documents as soon as a new add-on's webhook is reachable and trusted."""
        dry_run = ("apply", "--server-side", "--dry-run=server", "--filename=-")
        until(
            lambda: "failed calling webhook" not in self.error_of(*dry_run, stdin=manifests),
            "the webhook answers",
        )
        self.apply(manifests)

    def wait(self, condition: str, *objects: str) -> None:
        """Wait until `kubectl wait --for` holds for the objects."""
        self.kubectl("wait", f"--for={condition}", f"--timeout={WAIT_S}s", *objects)

    def wait_for_deployments(self) -> None:
        """Wait until all Deployments are available."""
        self.wait("condition=Available", "deployments", "--all", "--all-namespaces")


def until(condition: Callable[[], object], description: str) -> None:
    """Poll for a condition, slowly enough that each check can start a kubectl."""
    waiting.until(condition, description, WAIT_S, _POLL_S)


@contextlib.contextmanager
def addon_cluster(
    images: Mapping[str, Path], output: Path, *, has_node_network: bool = False
) -> Iterator[AddonCluster]:
    """Yield a cluster whose mirror serves `images`, and then check Holdfast's logs for crashes.

    The cluster's logs, its pods' logs and a list of its pods and Events are left in `output`.
    Without a node network, the API listens only on loopback, and pods reach it only through its
    Service.
    """
    kubectl = builds.program("k8s.io/kubernetes/cmd/kubectl")
    settings = output / "registries.yaml"
    mirrors = {host: {"mirrors": [f"http://{registry.HOST}"]} for host in _REGISTRIES}
    settings.write_text(yaml.safe_dump(mirrors))
    up = (HOLDFAST, "up", "--detach", f"--registries={settings}")
    with cluster() as lab, contextlib.ExitStack() as stack:
        if has_node_network:
            lab.run(*up, f"--node-cidr={_NODE_CIDR}", timeout_s=WAIT_S)
            name = network.namespace_name(LocalClusterSettings(lab.data_dir), _NODE)
            node = Namespace(name.removesuffix(f"-{_NODE}"), _NODE)
        else:
            stack.enter_context(node_address(lab))
            lab.run(*up, timeout_s=WAIT_S)
            node = lab.home
        stack.enter_context(registry.serving(node, images))
        try:
            yield AddonCluster(lab, kubectl)
        except AssertionError as error:
            error.add_note(f"the logs of Holdfast and of the pods are in {output}")
            raise
        finally:
            _save_logs(lab, output)
    for log in (output / "holdfast").glob("*.log"):
        assert "Traceback" not in log.read_text(errors="replace"), f"see {log}"


def _save_logs(lab: Cluster, output: Path) -> None:
    for name, words in {"pods": "get pods -A", "events": "events -A"}.items():
        (output / f"{name}.txt").write_text(lab.attempt(HOLDFAST, *words.split()).stdout)
    shutil.copytree(lab.data_dir / "logs", output / "holdfast")
    for folder in lab.data_dir.glob("nodes/*/logs"):
        with contextlib.suppress(shutil.Error):  # a pod was removed during the copy
            shutil.copytree(folder, output / "pods")
