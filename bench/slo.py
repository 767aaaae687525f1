"""Compare the SLO controller with CPU autoscalers, on real containers behind the real gateway.

There are 18 cases: two applications, three load shapes and three scalers. All run at the same time,
so they suffer the same noise, and the three scalers get exactly the same arrivals. A report-only
objective measures the autoscalers' cases. This needs root and a C compiler, and Prometheus for the
comparison with it. `python -m bench.slo --help` shows how to select cases and shorten the run.

The autoscalers are Holdfast's, which run every 2 s instead of Kubernetes' 15 s. They scale up by
the default policy. Their scale-down window is 60 s, because the default of 300 s would cost them
most of a run in pod-seconds. The pods' CPU request equals their limit, so 100 % is saturation for
the application that is limited by CPU. The other one has the same resources and barely uses them.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import json
import math
import platform
import subprocess
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from prometheus_client.parser import text_string_to_metric_families

from bench import slo_prometheus
from bench.cluster import PORT
from bench.results import emit
from bench.slo_load import SHAPES, LoadClient, SentRequest, arrivals
from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.features.gateway.gateway import INGRESS_SERVICE, SETTINGS_NAMESPACE
from holdfast.control.features.objectives.ledger import BURN_WINDOWS_S
from holdfast.runtime.images.archive import ImageConfig, LayerEntry, build
from tests.support.cluster import Cluster, cluster, node_address
from tests.support.waiting import until

IMAGE = "localhost/holdfast-slo-bench:1"
PERCENT, LATENCY_MS = 99, 500
REPLICAS_START, REPLICAS_MAX = 3, 10
RESOURCES = {"cpu": "30m", "memory": "32Mi"}
APPLICATIONS = {"cpu": ("1", "2000", "0"), "concurrency": ("2", "0", "140000")}
"""The arguments of slo_server.c. Either pod is saturated at about 14 requests a second."""
BASE_RATE = 18.0
SCALERS = {"slo": 0, "hpa50": 50, "hpa80": 80}
"""The CPU utilization that each scaler aims at."""
WAIT_S = 300
SAMPLE_S = 2.0
BURN_TOLERANCE = 0.1
"""By how much burn rates may differ, plus as much in proportion. The client's durations include its
own delay, so it judges a few requests near the limit differently."""

Tree = dict[str, Any]


class Case(NamedTuple):
    """One application under one load shape and one scaler."""

    application: str
    shape: str
    scaler: str

    @property
    def name(self) -> str:
        return "-".join(self)


def import_image(local: Cluster) -> None:
    """Compile the application, and import it as an image."""
    binary, archive = local.data_dir / "slo-server", local.data_dir / "slo-server.tar"
    source = Path(__file__).with_name("slo_server.c")
    subprocess.run(["cc", "-O2", "-static", "-pthread", "-o", binary, source], check=True)
    architecture = "arm64" if platform.machine() == "aarch64" else "amd64"
    layer = [LayerEntry("server", binary.read_bytes(), 0o755)]
    archive.write_bytes(build(IMAGE, layer, ImageConfig(["/server"], architecture=architecture)))
    local.holdfast("image", "import", str(archive))


def _object(api_version: str, kind: str, case: Case, spec: Tree) -> Tree:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": case.name}, "spec": spec}


def application(case: Case) -> list[Tree]:
    """Return the Deployment, Service and Ingress of a case."""
    labels = {"app": case.name}
    container = {
        "name": "main",
        "image": IMAGE,
        "command": ["/server", *APPLICATIONS[case.application]],
        "resources": {"requests": RESOURCES, "limits": RESOURCES},
    }
    pod = {"terminationGracePeriodSeconds": 2, "containers": [container]}
    deployment = {
        "replicas": REPLICAS_START,
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    backend = {"service": {"name": case.name, "port": {"number": 8080}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    rules = [{"host": f"{case.name}.test", "http": {"paths": paths}}]
    return [
        _object("apps/v1", "Deployment", case, deployment),
        _object("v1", "Service", case, {"selector": labels, "ports": [{"port": 8080}]}),
        _object("networking.k8s.io/v1", "Ingress", case, {"rules": rules}),
    ]


def scalers(case: Case, hpa_window_s: int) -> list[Tree]:
    """Return the objective of a case, and its autoscaler if it has one."""
    utilization = SCALERS[case.scaler]
    objective = {
        "percent": PERCENT,
        "latency": f"{LATENCY_MS}ms",
        "selector": {"app": case.name},
        "maxReplicas": REPLICAS_MAX,
        "mode": "Report" if utilization else "Scale",
    }
    objects = [_object("holdfast.dev/v1", "ServiceLevelObjective", case, objective)]
    if utilization:
        target = {"type": "Utilization", "averageUtilization": utilization}
        autoscaler = {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": case.name},
            "maxReplicas": REPLICAS_MAX,
            "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}],
            "behavior": {"scaleDown": {"stabilizationWindowSeconds": hpa_window_s}},
        }
        objects.append(_object("autoscaling/v2", "HorizontalPodAutoscaler", case, autoscaler))
    return objects


def _apply(local: Cluster, objects: list[Tree]) -> None:
    local.holdfast("apply", "-f", "-", stdin="\n---\n".join(map(json.dumps, objects)))


def _succeeds(local: Cluster, command: Sequence[str]) -> bool:
    return not local.attempt(*command).returncode


def deploy(local: Cluster, cases: Sequence[Case]) -> int:
    """Start the applications, wait until the gateway serves them, and return its port."""
    _apply(local, [tree for case in cases for tree in application(case)])
    ready = ("get", "deployments", "-o", "jsonpath={.items[*].status.readyReplicas}")
    wanted = [str(REPLICAS_START)] * len(cases)
    until(lambda: local.holdfast(*ready).split() == wanted, "the pods to be ready", WAIT_S)
    service = ("get", "service", INGRESS_SERVICE, "-n", SETTINGS_NAMESPACE)
    port = int(local.holdfast(*service, "-o", "jsonpath={.spec.ports[0].nodePort}"))
    for case in cases:
        curl = ("curl", "-sf", "-H", f"Host: {case.name}.test", f"http://127.0.0.1:{port}/ready")
        until(partial(_succeeds, local, curl), case.name, WAIT_S)
    time.sleep(3)  # so that those requests are reported before the objectives exist
    return port


async def replay(
    local: Cluster, port: int, cases: Sequence[Case], seconds: float
) -> tuple[dict[str, list[SentRequest]], dict[str, list[int]]]:
    """Send the load, and return each case's requests and its replicas every `SAMPLE_S`."""
    clients = {case: LoadClient(port, f"{case.name}.test") for case in cases}
    current = {case.name: REPLICAS_START for case in cases}
    replicas: dict[str, list[int]] = {name: [] for name in current}

    async def watch(client: Client) -> None:
        async for batch in client.watch("deployments.apps", "default", latest_only=True):
            for deployment in filter(None, (event.object for event in batch)):
                current[deployment.metadata.name] = deployment.spec.replicas

    config = kubeconfig.load((local.data_dir / "admin.kubeconfig",))
    async with Client.connect(config) as api, asyncio.TaskGroup() as tasks:
        watching = tasks.create_task(watch(api))
        for case, client in clients.items():
            tasks.create_task(client.replay(arrivals(case.shape, BASE_RATE, seconds)))
        start = time.monotonic()
        for sample in range(1, int(seconds / SAMPLE_S) + 1):
            await asyncio.sleep(start + sample * SAMPLE_S - time.monotonic())
            for name, count in current.items():
                replicas[name].append(count)
        watching.cancel()
    return {case.name: client.sent for case, client in clients.items()}, replicas


def direction_changes(replicas: Sequence[int]) -> int:
    """Return how often scaling up followed scaling down, or the reverse."""
    steps = [after > before for before, after in itertools.pairwise(replicas) if after != before]
    return sum(first != second for first, second in itertools.pairwise(steps))


def report(
    cases: Sequence[Case], ours: dict[tuple[str, str], float], replicas: dict[str, list[int]]
) -> None:
    """Print each case's results, and whether the objective was the cheapest way to meet it."""
    cheapest: dict[str, list[tuple[int, str]]] = {}
    for case in cases:
        name, counts = f"slo.{'.'.join(case)}", replicas[case.name]
        attainment = 100 * ours.get((case.name, "attainment_ratio"), math.nan)
        emit(f"{name}.attainment", attainment, "%")
        emit(f"{name}.pod_seconds", sum(counts) * SAMPLE_S, "s")
        emit(f"{name}.direction_changes", direction_changes(counts), "changes")
        runs = (f"{n} for {len([*run]) * SAMPLE_S:.0f} s" for n, run in itertools.groupby(counts))
        print(f"{case.name}: {', '.join(runs)}", file=sys.stderr)
        met = cheapest.setdefault(f"{case.application}.{case.shape}", [])
        if attainment >= PERCENT:
            met.append((sum(counts), case.scaler))
    wins = sum(bool(met) and min(met)[1] == "slo" for met in cheapest.values())
    emit("slo.met_with_fewest_pod_seconds", wins, f"of {len(cheapest)} loads")


def compare(
    ours: dict[tuple[str, str], float], requests: dict[str, list[SentRequest]], now: float
) -> bool:
    """Print the largest differences from Prometheus, and return whether they are tolerable."""
    binary = slo_prometheus.find_prometheus()
    if binary is None:
        print("not compared with Prometheus: put it on PATH, or set $PROMETHEUS", file=sys.stderr)
        return True
    windows, allowed = [*BURN_WINDOWS_S, "30d"], 1 - PERCENT / 100
    limit_s = (LATENCY_MS + 1) / 1000  # The gateway counts whole milliseconds.
    theirs = slo_prometheus.error_ratios(binary, requests, limit_s, windows, now)
    missing = sum(abs(ours[name, "requests_total"] - len(sent)) for name, sent in requests.items())
    attainments = [abs(1 - theirs[n, "30d"] - ours[n, "attainment_ratio"]) for n in requests]
    burns = [(ours[n, w], theirs[n, w] / allowed) for n in requests for w in BURN_WINDOWS_S]
    emit("slo.prometheus.requests_miscounted", missing, "requests")
    emit("slo.prometheus.attainment_difference_max", 100 * max(attainments), "points")
    emit("slo.prometheus.burn_rate_difference_max", max(abs(a - b) for a, b in burns), "")
    return not missing and all(abs(a - b) <= BURN_TOLERANCE * (1 + b) for a, b in burns)


def scrape(local: Cluster) -> dict[tuple[str, str], float]:
    """Return the objectives' metrics by case, and by burn rate window or else by name."""
    text = local.run("curl", "-sf", f"http://127.0.0.1:{PORT + 2}/metrics")
    families = text_string_to_metric_families(text)
    return {
        (labels["slo"], labels.get("window", name.removeprefix("holdfast_slo_"))): value
        for family in families
        for name, labels, value, *_ in family.samples
        if "slo" in labels
    }


def main() -> int:
    """Return 1 if Holdfast's measurements differ from Prometheus', and otherwise 0."""
    parser = argparse.ArgumentParser(prog="python -m bench.slo", description=__doc__)
    dimensions = {"--applications": APPLICATIONS, "--shapes": SHAPES, "--scalers": SCALERS}
    for flag, choices in dimensions.items():
        parser.add_argument(flag, nargs="+", choices=choices, default=[*choices])
    parser.add_argument("--seconds", type=int, default=540, help="the length of the load")
    parser.add_argument("--hpa-window", type=int, default=60, help="the scale-down window in s")
    flags = parser.parse_args()
    cases = [Case(*c) for c in itertools.product(flags.applications, flags.shapes, flags.scalers)]
    with cluster() as local, node_address(local):
        local.holdfast("up", "--detach", f"--port={PORT}")
        import_image(local)
        port = deploy(local, cases)
        _apply(local, [tree for case in cases for tree in scalers(case, flags.hpa_window)])
        with local.home.entered():
            requests, replicas = asyncio.run(replay(local, port, cases, flags.seconds))
        time.sleep(5)  # for the last reports
        ours, now = scrape(local), time.time()
        print(local.holdfast("get", "slo"), file=sys.stderr)
    report(cases, ours, replicas)
    return int(not compare(ours, requests, now))


if __name__ == "__main__":
    sys.exit(main())
