"""Scrape a real cluster with Prometheus, and check the metrics and alert rules with promtool.

`prometheus` and `promtool` must be on PATH. Debian builds Prometheus without Kubernetes discovery,
and the tests then list the targets themselves. The upstream and conda-forge builds have it.

The tests of the stock configuration and of the dashboards need files of other projects, which are
not part of this repository, and are skipped unless these variables name them:

- HOLDFAST_STOCK_PROMETHEUS_CONFIG: documentation/examples/prometheus-kubernetes.yml of
  prometheus/prometheus.
- HOLDFAST_DASHBOARDS: the directory `dashboards` of dotdc/grafana-dashboards-kubernetes.
"""

from __future__ import annotations

import base64
import contextlib
import functools
import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from importlib import resources
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
import yaml

from tests.machines.namespaces import ROOT
from tests.support.cluster import Cluster, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

EXAMPLES = ROOT / "examples/monitoring"
STOCK_CONFIG = os.environ.get("HOLDFAST_STOCK_PROMETHEUS_CONFIG", "")
DASHBOARDS = os.environ.get("HOLDFAST_DASHBOARDS", "")
IN_POD = "/var/run/secrets/kubernetes.io/serviceaccount"
STOCK_JOBS = ("kubernetes-apiservers", "kubernetes-nodes", "kubernetes-cadvisor")
"""The stock jobs that scrape the cluster itself. The others are for applications."""
NODE_ADDRESS = "198.51.100.2:10250"
WAIT_S = 240
QUERIES = (
    'sum(kube_node_status_condition{condition="Ready", status="true"}) == 1',
    'kube_node_status_allocatable{resource="memory", unit="byte"} > 0',
    'kube_deployment_status_replicas_available{deployment="throttled"} == 1',
    'kube_statefulset_status_replicas_ready{statefulset="database"} == 1',
    'kube_job_complete{job_name="once", condition="true"} == 1',
    'kube_persistentvolumeclaim_status_phase{phase="Bound"} == 1',
    'kube_resourcequota{resource="pods", type="hard"} == 20',
    "increase(kube_pod_container_status_restarts_total[5m]) > 0",
    'kube_pod_container_status_waiting_reason{reason="CrashLoopBackOff"}',
    'scheduler_pending_pods{queue="unschedulable"} == 1',
    'rate(apiserver_request_total{verb="GET"}[1m]) > 0',
    'apiserver_longrunning_requests{verb="WATCH", resource="pods"} > 0',
    "histogram_quantile(0.99, etcd_disk_wal_fsync_duration_seconds_bucket) > 0",
    'holdfast_node_program_up{program="netproxy"} == 1',
    "kubelet_volume_stats_available_bytes / kubelet_volume_stats_capacity_bytes > 0",
    # Usage and requests come from different jobs, and must agree on their labels.
    'sum by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{image!=""}[1m]))'
    ' / on (namespace, pod, container) kube_pod_container_resource_requests{resource="cpu"} > 0',
)


@dataclass(frozen=True)
class Monitored:
    """A cluster with workloads, and the files with which Prometheus reaches it."""

    lab: Cluster
    directory: Path
    """Has ca.crt and token, like a pod's service account volume."""
    server: str
    """The REST API's URL."""
    node: str

    def get(self, url: str) -> str:
        """Return a page of the cluster, as Prometheus' ServiceAccount."""
        header = f"Authorization: Bearer {(self.directory / 'token').read_text()}"
        ca = str(self.directory / "ca.crt")
        return self.lab.run("curl", "-sSf", "--cacert", ca, "-H", "@-", url, stdin=header)


@dataclass(frozen=True)
class Prometheus:
    """A running Prometheus in the cluster's network namespace."""

    lab: Cluster
    port: int

    def get(self, paths: Sequence[str]) -> list[Any]:
        """Return the data of several API responses, or nothing if the server is not ready."""
        urls = [f"http://127.0.0.1:{self.port}/api/v1/{path}" for path in paths]
        result = self.lab.attempt("curl", "-sg", "-w", r"\n", *urls)
        if result.returncode or not result.stdout.startswith("{"):
            return []
        replies = [json.loads(line) for line in result.stdout.splitlines() if line]
        assert all("data" in reply for reply in replies), replies
        return [reply["data"] for reply in replies]

    def empty(self, queries: Sequence[str]) -> set[str]:
        """Return the queries that have no result."""
        replies = self.get([f"query?query={quote(query)}" for query in queries])
        answered = {query for query, data in zip(queries, replies, strict=False) if data["result"]}
        return set(queries) - answered

    def wait_for_data(self, queries: Sequence[str]) -> None:
        """Wait until each query has had a result."""
        missing = set(queries)

        def has_all() -> bool:
            missing.intersection_update(self.empty(sorted(missing)))
            return not missing

        try:
            until(has_all, "a result for each query", WAIT_S)
        except AssertionError:
            targets = self.get(["targets?state=active"])[0]["activeTargets"]
            errors = {target["scrapeUrl"]: target["lastError"] for target in targets}
            pytest.fail(f"no result for {sorted(missing)}; targets: {errors}")


@pytest.fixture(scope="module")
def monitored(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Monitored]:
    """Yield a running cluster with workloads."""
    directory = tmp_path_factory.mktemp("prometheus")
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        lab.holdfast("apply", "-f", str(EXAMPLES / "rbac.yaml"))
        # Only a federation installs these definitions by itself.
        definitions = resources.files("holdfast.api.features.federation") / "crds/mcs_api"
        lab.holdfast("apply", "-f", str(definitions))
        lab.holdfast("wait", "--for=condition=Established", "crd", "--all")
        lab.holdfast("apply", "-f", str(Path(__file__).with_name("monitored.yaml")))
        token = lab.holdfast("create", "token", "prometheus", "-n", "monitoring")
        (directory / "token").write_text(token.strip())
        kubeconfig = yaml.safe_load((lab.data_dir / "admin.kubeconfig").read_text())
        entry = kubeconfig["clusters"][0]["cluster"]
        (directory / "ca.crt").write_bytes(base64.b64decode(entry["certificate-authority-data"]))
        lab.holdfast("rollout", "status", "statefulset/database")
        node = lab.holdfast("get", "nodes", "-o", "jsonpath={.items[0].metadata.name}")
        yield Monitored(lab, directory, entry["server"], node.strip())


@functools.cache
def has_discovery() -> bool:
    """Return whether this build of Prometheus has Kubernetes discovery."""
    binary = shutil.which("prometheus")
    assert binary, "prometheus is not on PATH"
    return b"prometheus/discovery/kubernetes" in Path(binary).read_bytes()


def static_target(role: str, monitored: Monitored) -> dict[str, Any]:
    """Return what Kubernetes discovery would find for a role, for a build that lacks it."""
    if role == "node":
        labels = {"__meta_kubernetes_node_name": monitored.node}
        return {"targets": [NODE_ADDRESS], "labels": labels}
    labels = {
        "__meta_kubernetes_namespace": "default",
        "__meta_kubernetes_service_name": "kubernetes",
        "__meta_kubernetes_endpoint_port_name": "https",
    }
    return {"targets": [monitored.server.removeprefix("https://")], "labels": labels}


def load_config(path: Path, monitored: Monitored) -> dict[str, Any]:
    """Return a configuration for a pod, changed to work outside the cluster and to scrape often."""
    text = path.read_text().replace(IN_POD, str(monitored.directory))
    text = text.replace("kubernetes.default.svc:443", monitored.server.removeprefix("https://"))
    config: dict[str, Any] = yaml.safe_load(text)
    config["global"] = {"scrape_interval": "3s", "evaluation_interval": "3s"}
    for job in config["scrape_configs"]:
        job.pop("scrape_timeout", None)
        if "kubernetes_sd_configs" in job and not has_discovery():
            roles = [discovery["role"] for discovery in job.pop("kubernetes_sd_configs")]
            job["static_configs"] = [static_target(role, monitored) for role in roles]
        for discovery in job.get("kubernetes_sd_configs", ()):
            discovery["api_server"] = monitored.server
            discovery["tls_config"] = {"ca_file": str(monitored.directory / "ca.crt")}
            discovery["authorization"] = {"credentials_file": str(monitored.directory / "token")}
    return config


@contextlib.contextmanager
def run_prometheus(monitored: Monitored, config: dict[str, Any], port: int) -> Iterator[Prometheus]:
    """Run Prometheus on a port of the cluster's network namespace."""
    directory = monitored.directory / str(port)
    directory.mkdir()
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    (directory / "alerts.yml").write_text((EXAMPLES / "alerts.yml").read_text())
    argv = (
        *(*monitored.lab.home.entering, "prometheus"),
        *("--config.file=prometheus.yml", "--storage.tsdb.path=data"),
        f"--web.listen-address=127.0.0.1:{port}",
    )
    with subprocess.Popen(argv, cwd=directory) as process:
        try:
            prometheus = Prometheus(monitored.lab, port)
            until(lambda: prometheus.get(["targets"]) or process.poll() is not None, "Prometheus")
            assert process.poll() is None, "Prometheus has exited"
            yield prometheus
        finally:
            process.kill()


@pytest.fixture(scope="module")
def shipped(monitored: Monitored) -> Iterator[Prometheus]:
    """Yield a Prometheus with the configuration in examples/monitoring."""
    config = load_config(EXAMPLES / "prometheus.yml", monitored)
    with run_prometheus(monitored, config, 9090) as prometheus:
        yield prometheus


@pytest.fixture(scope="module")
def stock(monitored: Monitored) -> Iterator[Prometheus]:
    """Yield a Prometheus with the stock configuration, and the job for the kube_* series."""
    config = load_config(Path(STOCK_CONFIG), monitored)
    ours = load_config(EXAMPLES / "prometheus.yml", monitored)
    config["scrape_configs"] = [
        job
        for job in (*config["scrape_configs"], *ours["scrape_configs"])
        if job["job_name"] in (*STOCK_JOBS, "kube-state-metrics")
    ]
    with run_prometheus(monitored, config, 9091) as prometheus:
        yield prometheus


def promtool(*arguments: str, stdin: str = "") -> None:
    result = subprocess.run(
        ["promtool", *arguments], input=stdin, text=True, capture_output=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr


def test_every_alert_has_a_passing_unit_test() -> None:
    groups = yaml.safe_load((EXAMPLES / "alerts.yml").read_text())["groups"]
    tests = yaml.safe_load((EXAMPLES / "alerts_test.yml").read_text())["tests"]
    alerts = [rule["alert"] for group in groups for rule in group["rules"]]
    assert alerts == [test["name"] for test in tests]
    promtool("check", "rules", str(EXAMPLES / "alerts.yml"))
    promtool("test", "rules", str(EXAMPLES / "alerts_test.yml"))


def test_promtool_accepts_every_endpoint(monitored: Monitored) -> None:
    node = f"https://{NODE_ADDRESS}"
    for url in (
        *(f"{monitored.server}/metrics", f"{monitored.server}/metrics/state"),
        *(f"{node}/metrics", f"{node}/metrics/cadvisor", f"{node}/metrics/resource"),
    ):
        text = monitored.get(url)
        assert "# TYPE" in text
        assert "not-in-the-metrics" not in text
        promtool("check", "metrics", stdin=text)


def test_the_shipped_configuration_scrapes_everything(shipped: Prometheus) -> None:
    shipped.wait_for_data(["count(up == 1) == 4", *QUERIES])


def test_the_alerts_use_metrics_that_exist(shipped: Prometheus) -> None:
    rules = (EXAMPLES / "alerts.yml").read_text()
    names = set(
        re.findall(r"\b(?:apiserver|etcd|holdfast|kube[a-z]*|scheduler|workqueue)_\w+", rules)
    )
    names.remove("kube_persistentvolumeclaim_status_condition")  # No claim here has a condition.
    # This cluster uses none of these features.
    unused = "gateway|tls_secret|volume(move|snapshot)|federation|backup|placement|standby"
    shipped.wait_for_data([name for name in names if not re.search(unused, name)])
    shipped.wait_for_data(['ALERTS{alertname="HoldfastPodsUnschedulable"}'])


@pytest.mark.skipif(not STOCK_CONFIG, reason="HOLDFAST_STOCK_PROMETHEUS_CONFIG is not set")
def test_the_stock_configuration_scrapes_everything(stock: Prometheus) -> None:
    stock.wait_for_data([*(f'up{{job="{job}"}} == 1' for job in STOCK_JOBS), *QUERIES])


def expressions(tree: Any) -> Iterator[str]:
    """Yield the PromQL expressions in part of a Grafana dashboard."""
    if isinstance(tree, dict):
        if "expr" in tree:
            yield tree["expr"]
        tree = list(tree.values())
    for child in tree if isinstance(tree, list) else ():
        yield from expressions(child)


def dashboard_queries(node: str) -> list[str]:
    """Return the queries of the four views that need no node exporter, with variables filled in."""
    variables = {"namespace": "default", "node": node, "pod": ".*", "job": ".*"}
    variables |= {"cluster": "", "created_by": "", "__rate_interval": "5m"}
    views = sorted(Path(DASHBOARDS).glob("k8s-views-*.json"))
    assert len(views) == 4
    return [
        re.sub(r"\$\{(\w+)\}|\$(\w+)", lambda match: variables[match[1] or match[2]], query)
        for view in views
        for query in expressions(json.loads(view.read_text())["panels"])
        if not re.search(r"\b(node|windows)_", query)
    ]


@pytest.mark.skipif(not (STOCK_CONFIG and DASHBOARDS), reason="HOLDFAST_DASHBOARDS is not set")
@pytest.mark.parametrize("configuration", ["shipped", "stock"])
def test_most_dashboard_queries_return_data(
    monitored: Monitored, configuration: str, request: pytest.FixtureRequest
) -> None:
    prometheus: Prometheus = request.getfixturevalue(configuration)
    prometheus.wait_for_data(QUERIES)
    queries = dashboard_queries(monitored.node)
    empty = set(queries)

    def is_enough() -> bool:
        # Some states, such as CrashLoopBackOff, come and go.
        empty.intersection_update(prometheus.empty(sorted(empty)))
        return sum(query in empty for query in queries) <= 0.1 * len(queries)

    try:
        until(is_enough, "data for 90 % of the queries")
    except AssertionError:
        pytest.fail(f"of {len(queries)} queries, no data for {sorted(empty)}")
