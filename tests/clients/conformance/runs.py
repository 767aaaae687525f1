"""Run batches of conformance tests on new, isolated clusters, which work in parallel."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.clients.conformance import images, programs, registry
from tests.clients.conformance.batches import Batch
from tests.clients.conformance.results import outcomes
from tests.clients.conformance.targets import ClusterFactory, ClusterUnderTest

_REGEX_SPECIAL = re.compile(r"[\[\]().*+?^${}|\\]")
_REGISTRIES = (
    "promoterE2eRegistry",
    "buildImageRegistry",
    "gcRegistry",
    "gcEtcdRegistry",
    "invalidRegistry",
)


class Runner:
    """Runs conformance tests, after building any missing programs and images.

    With `hollow`, the nodes run no containers, so no images are built.
    """

    def __init__(self, new_cluster: ClusterFactory, hollow: bool = False) -> None:
        self._new_cluster = new_cluster
        self._suite = programs.suite()
        self._ginkgo = programs.tool("github.com/onsi/ginkgo/v2/ginkgo")
        self._kubectl = programs.tool("k8s.io/kubernetes/cmd/kubectl")
        self._archives: Mapping[str, Path] = {} if hollow else images.archives()

    def run(self, clusters: Sequence[Sequence[Batch]], output: Path) -> dict[str, str]:
        """Run each inner list of batches on its own cluster, and return the results by test name.

        A result is the failure message, or "" for a pass. Logs and reports go below `output`.
        """
        folders = [output / f"cluster-{number}" for number in range(len(clusters))]
        with ThreadPoolExecutor(len(clusters)) as threads:
            results = threads.map(self._on_cluster, clusters, folders)
            return {name: failure for by_name in results for name, failure in by_name.items()}

    def _on_cluster(self, batches: Sequence[Batch], folder: Path) -> dict[str, str]:
        reports = [folder / f"batch-{number}.json" for number in range(len(batches))]
        with self.cluster(folder) as cluster, contextlib.ExitStack() as stack:
            started: list[subprocess.Popen[bytes]] = []  # The stack waits for them on exit.
            for batch, report in zip(batches, reports, strict=True):
                if batch.waits:
                    started[-1].wait()
                started.append(stack.enter_context(self._start_batch(cluster, batch, report)))
        results = {name: "the test did not run" for batch in batches for name in batch.names}
        for report in filter(Path.exists, reports):
            results |= outcomes(json.loads(report.read_bytes()))
        return results

    @contextlib.contextmanager
    def cluster(self, folder: Path) -> Iterator[ClusterUnderTest]:
        """Yield a new cluster whose nodes can pull the images. Its logs go into `folder`."""
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "registries").write_text(json.dumps(dict.fromkeys(_REGISTRIES, registry.HOST)))
        with self._new_cluster(folder / "logs") as cluster, contextlib.ExitStack() as stack:
            for node in cluster.nodes:
                stack.enter_context(registry.serving(node, self._archives))
            yield cluster

    def _start_batch(
        self, cluster: ClusterUnderTest, batch: Batch, report: Path
    ) -> subprocess.Popen[bytes]:
        focus = "|".join(_REGEX_SPECIAL.sub(r"\\\g<0>", name) + "$" for name in batch.names)
        if batch.outside:
            cluster = cluster._replace(entering=cluster.entering_outside)
        ginkgo_flags = [f"--procs={batch.processes}", f"--focus={focus}"]
        return self.start(cluster, report, ginkgo_flags, [f"--limit={batch.limit_s}s"])

    def start(
        self,
        cluster: ClusterUnderTest,
        report: Path,
        ginkgo_flags: Sequence[str],
        suite_flags: Sequence[str],
    ) -> subprocess.Popen[bytes]:
        """Start the suite. `report` must be in the folder that was passed to `cluster`."""
        folder = report.parent
        command = [
            *cluster.entering, str(self._ginkgo), *ginkgo_flags, "--seed=1",
            "--no-color", "--silence-skips",
            f"--output-dir={folder}", f"--json-report={report.name}", str(self._suite), "--",
            "--provider=skeleton", f"--kubectl-path={self._kubectl}", *suite_flags,
            # Only the first process counts the nodes. The others would skip tests that need two.
            f"--num-nodes={len(cluster.nodes)}",
        ]  # fmt: skip
        variables = {
            **os.environ,
            "KUBECONFIG": str(cluster.kubeconfig),
            "KUBE_TEST_REPO_LIST": str(folder / "registries"),
            "KUBE_SSH_KEY_PATH": os.devnull,  # Tests that need SSH would use the key in ~/.ssh.
            "KUBECACHEDIR": str(folder / "kubectl"),
            "TMPDIR": str(folder),  # Some tests leave temporary files behind.
            "GOGC": "400",
        }
        with report.with_suffix(".log").open("wb") as log:
            return subprocess.Popen(command, cwd=folder, env=variables, stdout=log, stderr=log)
