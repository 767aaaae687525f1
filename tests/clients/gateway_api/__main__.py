"""Run Gateway API's conformance tests, and update the list of passing tests."""

from __future__ import annotations

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import yaml

from holdfast.api.features.gateway import gateway
from holdfast.api.objects import load_balancer_pool
from holdfast.cli.cluster.network import LAN
from tests.clients.conformance.results import compare
from tests.clients.gateway_api import programs
from tests.support.cluster import Cluster, started_cluster

PASSING = Path(__file__).with_name("passing.txt")
PROFILES = ("GATEWAY-HTTP", "GATEWAY-GRPC", "GATEWAY-TLS", "GATEWAY-TCP", "GATEWAY-UDP")
_RESULT = re.compile(r"^    --- (PASS|FAIL|SKIP): TestConformance/(\w+) ", re.MULTILINE)


def main(names: Sequence[str]) -> int:
    """Run the named tests, or all, and return 1 if a test that is known to pass does not."""
    suite, images = programs.suite(), programs.images()
    output = Path(tempfile.mkdtemp(prefix="gateway-conformance-"))
    sys.stderr.write(f"test and cluster logs are in {output}\n")
    with started_cluster("--nodes", "2") as lab:
        pool = f"{load_balancer_pool.ANNOTATION}={LAN}.200-{LAN}.250"
        lab.holdfast("annotate", "namespace", "kube-system", pool)
        for image in images:
            lab.holdfast("image", "import", str(image))
        try:
            _run_suite(lab, suite, names, output)
        finally:
            shutil.copytree(lab.data_dir / "logs", output / "logs")
    passing = PASSING.read_text().split()
    results = dict.fromkeys(names or passing, "did not run")
    for verdict, name in _RESULT.findall((output / "suite.log").read_text(errors="replace")):
        if verdict != "SKIP":
            results[name] = "" if verdict == "PASS" else "failed"
    comparison = compare(passing, results)
    PASSING.write_text("".join(f"{name}\n" for name in sorted({*passing, *comparison.new})))
    for title, failed in (("failed", comparison.failed), ("REGRESSED", comparison.lost)):
        sys.stdout.writelines(f"{title}: {name} ({reason})\n" for name, reason in failed.items())
    if not names:
        _write_counts(output / "report.yaml")
    sys.stdout.write(f"{list(results.values()).count('')} passed of {len(results)} run, ")
    sys.stdout.write(f"{len(comparison.new)} added, {len(comparison.lost)} regressed\n")
    return 1 if comparison.lost else 0


def _run_suite(lab: Cluster, suite: Path, names: Sequence[str], output: Path) -> None:
    command = [
        *lab.home.entering, str(suite), "-test.v", "-test.timeout=60m", "-test.parallel=16",
        f"-gateway-class={gateway.CLASS_NAME}", f"-conformance-profiles={','.join(PROFILES)}",
        f"-usable-address={LAN}.250", "-unusable-address=192.0.2.1",
        f"-report-output={output / 'report.yaml'}", "-organization=holdfast", "-project=holdfast",
        "-url=https://holdfast.dev", "-version=main", "-contact=none",
        "-cleanup-base-resources=false",
    ]  # fmt: skip
    if names:
        command.append(f"-test.run=TestConformance/^({'|'.join(names)})$")
    with (output / "suite.log").open("wb") as log:
        subprocess.run(command, env=lab.environment, stdout=log, stderr=log, check=False)


def _write_counts(report: Path) -> None:
    """Print the suite's own counts for each profile."""
    for profile in yaml.safe_load(report.read_bytes())["profiles"] if report.exists() else ():
        for level in ("core", "extended"):
            if counts := profile.get(level, {}).get("statistics"):
                text = ", ".join(f"{count} {name.lower()}" for name, count in counts.items())
                sys.stdout.write(f"{profile['name']} {level}: {text}\n")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.clients.gateway_api")
    parser.add_argument("tests", nargs="*", help="such as HTTPRouteWeight (default: all)")
    sys.exit(main(parser.parse_args().tests))
