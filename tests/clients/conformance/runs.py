"""Runs batches of tests, on clusters that are made for them and reach nothing but themselves."""

from __future__ import annotations

import contextlib
import json
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from holdfast.cli.cluster import network, settings
from tests.clients.conformance import images, programs, registry
from tests.clients.conformance.batches import Batch
from tests.clients.conformance.results import outcomes
from tests.machines.light.clusters import Cluster, cluster
from tests.machines.namespaces import Namespace

_SPECIAL = re.compile(r"[\[\]().*+?^${}|\\]")
_REGISTRIES = ("promoterE2eRegistry", "gcRegistry", "gcEtcdRegistry", "invalidRegistry")


class Runner:
    """Builds what is missing when it is made. runtime, nodes: as `holdfast up` has them."""

    def __init__(self, runtime: str, nodes: int) -> None:
        self._up = ("up", "--detach", "--runtime", runtime, "--nodes", str(nodes))
        self._suite = programs.suite()
        self._ginkgo = programs.tool("github.com/onsi/ginkgo/v2/ginkgo")
        self._kubectl = programs.tool("k8s.io/kubernetes/cmd/kubectl")
        self._archives: Mapping[str, Path] = {} if runtime == "hollow" else images.archives()

    def run(self, clusters: Sequence[Sequence[Batch]], output: Path) -> dict[str, str]:
        """The outcomes by name. output: gets a folder of logs and reports for each cluster."""
        folders = [output / f"cluster-{number}" for number in range(len(clusters))]
        with ThreadPoolExecutor(len(clusters)) as threads:
            found = threads.map(self._on_cluster, clusters, folders)
            return {name: why for some in found for name, why in some.items()}

    def _on_cluster(self, batches: Sequence[Batch], folder: Path) -> dict[str, str]:
        folder.mkdir()
        (folder / "registries").write_text(json.dumps(dict.fromkeys(_REGISTRIES, registry.HOST)))
        reports = [folder / f"batch-{number}.json" for number in range(len(batches))]
        with cluster() as here, contextlib.ExitStack() as stack:
            here.holdfast(*self._up)
            stack.callback(shutil.copytree, here.data_dir / "logs", folder / "logs")
            for node in _nodes(here):
                stack.enter_context(registry.serving(node, self._archives))
            for batch, report in zip(batches, reports, strict=True):
                stack.enter_context(self._started(here, batch, report))  # waited for at the end
        found = {name: "it did not run" for batch in batches for name in batch.names}
        for report in filter(Path.exists, reports):
            found |= outcomes(json.loads(report.read_bytes()))
        return found

    def _started(self, here: Cluster, batch: Batch, report: Path) -> subprocess.Popen[bytes]:
        folder = report.parent
        focus = "|".join(_SPECIAL.sub(r"\\\g<0>", name) for name in batch.names)
        command = [
            *here.home.entering, str(self._ginkgo), f"--procs={batch.processes}", "--seed=1",
            "--no-color", "--silence-skips", "--label-filter=Conformance", f"--focus={focus}",
            f"--output-dir={folder}", f"--json-report={report.name}", str(self._suite), "--",
            "--provider=skeleton", f"--limit={batch.limit_s}s", f"--kubectl-path={self._kubectl}",
        ]  # fmt: skip
        variables = {
            **here.environment,
            "KUBE_TEST_REPO_LIST": str(folder / "registries"),
            "KUBECACHEDIR": str(folder / "kubectl"),
            "GOGC": "400",
        }
        with report.with_suffix(".log").open("wb") as log:
            return subprocess.Popen(command, cwd=folder, env=variables, stdout=log, stderr=log)


def _nodes(here: Cluster) -> list[Namespace]:
    """The networks in which a containerd runs."""
    made = settings.load(here.data_dir)
    assert made
    if not made.several:
        return [here.home]
    return [Namespace(*network.namespace(made, node).split("-", 1)) for node in made.node_names]
