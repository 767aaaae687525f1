"""Run the conformance suite of the Multi-Cluster Services API, and print its results."""

from __future__ import annotations

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

from tests.clients.mcs import programs
from tests.machines.light.federations import ClusterPair, federated_pair

GRACE_PERIOD_S = 120
"""No cluster is cut off, so a loaded machine must not make one look silent."""


def main(pattern: str) -> int:
    """Run the specs that match a regular expression, and return 1 unless all of them pass."""
    suite, images = programs.suite(), programs.images()
    output = Path(tempfile.mkdtemp(prefix="mcs-conformance-"))
    sys.stderr.write(f"test and cluster logs are in {output}\n")
    with federated_pair(grace_period_s=GRACE_PERIOD_S) as pair:
        try:
            for member in pair.clusters:
                for image in images:
                    member.holdfast("image", "import", str(image))
            status = _run_suite(pair, suite, pattern, output)
        finally:
            for member in pair.clusters:
                shutil.copytree(member.data_dir / "logs", output / member.name)
    _write_results(json.loads((output / "report.json").read_bytes()))
    return 1 if status else 0


def _run_suite(pair: ClusterPair, suite: Path, pattern: str, output: Path) -> int:
    kubeconfig = pair.east.data_dir / "both.kubeconfig"
    kubeconfig.write_text(yaml.safe_dump(_joint_kubeconfig(pair)))
    command = [
        *pair.wan.entering, str(suite), f"-kubeconfig={kubeconfig}", "-contexts=east,west",
        "-test.timeout=60m", "-ginkgo.v", "-ginkgo.no-color", "-ginkgo.fail-on-empty",
        f"-ginkgo.focus={pattern}", f"-ginkgo.json-report={output / 'report.json'}",
        "-organization=holdfast", "-project=holdfast", "-version=main",
    ]  # fmt: skip
    with (output / "suite.log").open("wb") as log:
        return subprocess.run(command, cwd=output, stdout=log, stderr=log, check=False).returncode


def _joint_kubeconfig(pair: ClusterPair) -> dict[str, Any]:
    """Return a kubeconfig with a context for each cluster."""
    joint: dict[str, Any] = {"clusters": [], "users": [], "contexts": []}
    for member in pair.clusters:
        own, name = yaml.safe_load(member.kubeconfig.read_bytes()), member.name
        joint["clusters"].append(own["clusters"][0] | {"name": name})
        joint["users"].append(own["users"][0] | {"name": name})
        joint["contexts"].append({"name": name, "context": {"cluster": name, "user": name}})
    return {"apiVersion": "v1", "kind": "Config", **joint}


def _write_results(report: Any) -> None:
    """Print each failure, and the counts of required and optional specs."""
    passed: dict[str, list[bool]] = {"Required": [], "Optional": []}
    for spec in report[0]["SpecReports"] or ():
        title = " ".join([*(spec["ContainerHierarchyTexts"] or ()), spec["LeafNodeText"]]).strip()
        if spec["State"] not in ("passed", "skipped"):
            sys.stdout.write(f"failed: {title} ({spec.get('Failure', {}).get('Message', '')})\n")
        if spec["LeafNodeType"] == "It" and spec["State"] != "skipped":
            groups = [*spec["ContainerHierarchyLabels"], spec["LeafNodeLabels"]]
            is_required = any("Required" in group for group in groups)
            passed["Required" if is_required else "Optional"].append(spec["State"] == "passed")
    counts = (f"{level}: {sum(each)} of {len(each)} passed" for level, each in passed.items())
    sys.stdout.write("; ".join(counts) + "\n")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.clients.mcs")
    parser.add_argument("pattern", nargs="?", default=".", help="such as headless (default: all)")
    sys.exit(main(parser.parse_args().pattern))
