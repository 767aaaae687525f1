"""Run the storage tests on three nodes, and print the counts for each driver definition."""

from __future__ import annotations

import argparse
import contextlib
import json
import re
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from holdfast.api.objects.storage import replicated
from tests.clients.conformance import results
from tests.clients.conformance.batches import LONG_LIMIT_S
from tests.clients.conformance.runs import Runner
from tests.clients.conformance.targets import ClusterUnderTest, node_namespaces
from tests.clients.external_storage import skips
from tests.machines.light.storage_pools import cluster_with_pool

DRIVERS = sorted(Path(__file__).with_name("drivers").glob("*.yaml"))
SHOWN_MAX = 300
"""How many characters of a failure message are printed."""
SHARED_CLASS = f"""
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: shared}}
provisioner: {replicated.DRIVER}
parameters: {{shared: "true"}}
allowVolumeExpansion: true
"""


def main() -> int:
    """Run the tests, and return 1 unless each one passes or has a reason to be skipped."""
    parser = argparse.ArgumentParser(prog="python -m tests.clients.external_storage")
    parser.add_argument("focus", nargs="?", default="", help="run tests whose names match")
    parser.add_argument("--processes", type=int, default=6, help="number of concurrent tests")
    args = parser.parse_args()
    focus = f"External Storage .*(?:{args.focus})"
    ginkgo_flags = [f"--procs={args.processes}", f"--focus={focus}", "--timeout=3h"]
    ginkgo_flags += [f"--skip={pattern}" for pattern in skips.LEFT_OUT]
    suite_flags = [f"--limit={LONG_LIMIT_S}s"]
    suite_flags += [f"--storage.testdriver={path}" for path in DRIVERS]

    runner = Runner(_new_cluster)
    folder = Path(tempfile.mkdtemp(prefix="external-storage-"))
    sys.stderr.write(f"test and cluster logs are in {folder}\n")
    path = folder / "report.json"
    with runner.cluster(folder) as cluster:
        status = runner.start(cluster, path, ginkgo_flags, suite_flags).wait()
        report = json.loads(path.read_bytes())
        failures = sum(_summarize(report, driver.stem, focus) for driver in DRIVERS)
    if not (outcomes := list(results.outcomes(report).values())):
        sys.exit("no test ran")
    sys.stdout.write(f"{outcomes.count('')} passed, {failures} failed\n")
    return 1 if status or failures else 0


@contextlib.contextmanager
def _new_cluster(logs: Path) -> Iterator[ClusterUnderTest]:
    with cluster_with_pool(logs, disk_size="3Gi") as lab:
        lab.apply(SHARED_CLASS)
        entering, kubeconfig = lab.home.entering, lab.data_dir / "admin.kubeconfig"
        yield ClusterUnderTest(entering, entering, kubeconfig, node_namespaces(lab))


def _summarize(report: Any, driver: str, focus: str) -> int:
    """Print the results of one driver definition, and return the number of failures."""

    def is_selected(name: str) -> bool:
        return f"[Driver: {driver}]" in name and bool(re.search(focus, name))

    outcomes = {name: text for name, text in results.outcomes(report).items() if is_selected(name)}
    skipped: Counter[str] = Counter()
    for name, message in results.skips(report).items():
        if not is_selected(name):
            continue
        if reason := skips.reason_for(name, message):
            skipped[reason] += 1
        else:
            outcomes[name] = f"the test did not run. {message}"
    failed = {name: failure for name, failure in outcomes.items() if failure}
    lines = [f"failed: {name}\n    {failure[:SHOWN_MAX]}" for name, failure in failed.items()]
    passed = len(outcomes) - len(failed)
    lines.append(f"{driver}: {passed} passed, {len(failed)} failed, {skipped.total()} skipped")
    lines += [f"{count:5} skipped: the test {reason}" for reason, count in skipped.most_common()]
    sys.stdout.writelines(f"{line}\n" for line in lines)
    return len(failed)


if __name__ == "__main__":
    sys.exit(main())
