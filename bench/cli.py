"""Compare `holdfast get pods` with `kubectl get pods`, from the start of the process to its exit.

They take turns on one cluster with ten pods, after a run that fills kubectl's discovery cache and
Python's bytecode cache. `$HOLDFAST_KUBECTL` names another kubectl than the one on the PATH. Use it
if that is a wrapper, such as the Google Cloud CLI's, which first asks the server for its version.
"""

from __future__ import annotations

import os
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

from bench import cluster
from bench.results import emit
from tests.clients import kubectl

PODS = 10
RUNS = 21


def get_pods(program: Path, environment: Mapping[str, str]) -> tuple[float, float]:
    """Run the command, and return its wall time and its CPU time in milliseconds."""
    before_s, started_at = _children_cpu_s(), time.monotonic()
    table = subprocess.check_output([program, "get", "pods"], env=environment)
    took_s = time.monotonic() - started_at
    if table.count(b"Running") != PODS:
        raise SystemExit(f"{program} did not list {PODS} running pods:\n{table.decode()}")
    return took_s * 1e3, (_children_cpu_s() - before_s) * 1e3


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def main() -> None:
    ours, theirs = Path(sys.executable).with_name("holdfast"), kubectl.host_program()
    if theirs is None:
        raise SystemExit("this benchmark needs kubectl on the PATH or in HOLDFAST_KUBECTL")
    if any(theirs.resolve().parent.glob(f"{theirs.name}.1.*")):
        raise SystemExit(f"{theirs} only starts another kubectl: name that in HOLDFAST_KUBECTL")
    with cluster.hollow(1) as local_cluster:
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(local_cluster.data_dir),
            "KUBECONFIG": str(local_cluster.kubeconfig),
        }
        for command in (
            f"create deployment web --image=localhost/holdfast-demo:1 --replicas={PODS}",
            "rollout status deployment/web",
        ):
            subprocess.run([ours, *command.split()], env=environment, check=True, stdout=sys.stderr)
        pairs = [
            (get_pods(ours, environment), get_pods(theirs, environment)) for _ in range(1 + RUNS)
        ][1:]
    for index, result in enumerate(("took", "cpu")):
        times_ms = [(our_run[index], their_run[index]) for our_run, their_run in pairs]
        our_ms, their_ms = map(statistics.median, zip(*times_ms, strict=True))
        emit(f"cli.get_pods.{result}_ms", our_ms, "ms")
        emit(f"cli.get_pods.reference.{result}_ms", their_ms, "ms")
        emit(f"cli.get_pods.{result}_times_kubectl", our_ms / their_ms, "x")


if __name__ == "__main__":
    main()
