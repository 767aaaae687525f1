"""Scrape a node with real containers, through the node proxy and on its kubelet port.

It needs curl, HAProxy and promtool.
"""

from __future__ import annotations

import time

import pytest
from prometheus_client.parser import text_string_to_metric_families

from holdfast.api import kubeconfig
from tests.support.cluster import Cluster, cluster, node_address, started_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

TIMEOUT_S = 240.0
OBJECTS = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
    - name: main
      image: localhost/holdfast-demo:1
      command: [sleep, "999"]
      resources: {limits: {cpu: 100m, memory: 64Mi}}
      volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: scraper}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: scraper}
roleRef: {kind: ClusterRole, name: "system:kubelet-api-admin"}
subjects: [{kind: ServiceAccount, name: scraper, namespace: default}]
"""
CONTAINER = {"namespace": "default", "pod": "web", "container": "main"}
IMAGE = {**CONTAINER, "image": "localhost/holdfast-demo:1"}
POSITIVE_SERIES: dict[str, dict[str, dict[str, str]]] = {
    "/metrics": {
        "kubelet_running_pods": {},
        "kubelet_pod_start_duration_seconds_count": {},
        "kubelet_pleg_relist_duration_seconds_count": {},
        "kubelet_runtime_operations_total": {"operation_type": "start_container"},
        "kubelet_volume_stats_capacity_bytes": {"persistentvolumeclaim": "data"},
        "process_resident_memory_bytes": {},
        "kubeproxy_sync_proxy_rules_duration_seconds_count": {},
        "holdfast_node_program_up": {"program": "gateway"},
        "holdfast_gateway_healthy": {},
    },
    "/metrics/cadvisor": {
        "machine_cpu_cores": {},
        "container_cpu_usage_seconds_total": IMAGE,
        "container_cpu_cfs_periods_total": IMAGE,
        "container_memory_working_set_bytes": IMAGE,
        "container_spec_memory_limit_bytes": IMAGE,
        "container_network_transmit_packets_total": {"pod": "web", "interface": "eth0"},
    },
    "/metrics/resource": {
        "node_cpu_usage_seconds_total": {},
        "pod_memory_working_set_bytes": {"pod": "web"},
        "container_cpu_usage_seconds_total": CONTAINER,
        "container_start_time_seconds": CONTAINER,
    },
}
"""For each path, the names and some labels of series whose values must be above zero."""


def scrape_until_complete(lab: Cluster, url: str, path: str, flags: tuple[str, ...]) -> str:
    """Return the first scrape that has all of the path's `POSITIVE_SERIES`."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        result = lab.attempt("curl", "-sSf", "--noproxy", "*", *flags, url + path)
        missing = dict(POSITIVE_SERIES[path])
        for family in text_string_to_metric_families(result.stdout):
            for name, labels, value, *_ in family.samples:
                if value > 0 and name in missing and missing[name].items() <= labels.items():
                    del missing[name]
        if not missing:
            return result.stdout
        assert time.monotonic() < deadline, (missing, result.stderr, result.stdout)
        time.sleep(1)


def test_promtool_accepts_the_metrics_of_every_program() -> None:
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        lab.apply(OBJECTS)
        (node,) = lab.items("nodes")
        address = node["status"]["addresses"][0]["address"]
        port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"]
        ca_file = lab.data_dir / "scraper-ca.pem"
        ca_file.write_bytes(kubeconfig.load((lab.data_dir / "admin.kubeconfig",)).ca_pem)
        token = lab.holdfast("create", "token", "scraper").strip()
        flags = ("--cacert", str(ca_file), "-H", f"Authorization: Bearer {token}")
        proxy = f"https://127.0.0.1:6443/api/v1/nodes/{node['metadata']['name']}/proxy"
        for url in (f"https://{address}:{port}", proxy):
            for path in POSITIVE_SERIES:
                text = scrape_until_complete(lab, url, path, flags)
                lab.run("promtool", "check", "metrics", stdin=text)
        ca_file.unlink()


def test_every_control_node_serves_the_node_proxy() -> None:
    with started_cluster("--runtime", "hollow", "--nodes", "1", "--control", "3") as lab:
        admin = kubeconfig.load((lab.data_dir / "admin.kubeconfig",))
        assert admin.certificate_pem and admin.key_pem
        ca_file, client_file = lab.data_dir / "scraper-ca.pem", lab.data_dir / "scraper.pem"
        ca_file.write_bytes(admin.ca_pem)
        client_file.write_bytes(admin.certificate_pem + admin.key_pem)
        flags = ("--cacert", str(ca_file), "--cert", str(client_file), "--retry", "20")
        for port in (6443, 6453, 6463):
            url = f"https://127.0.0.1:{port}/api/v1/nodes/node-0/proxy/metrics"
            text = lab.run("curl", "-sSf", "--noproxy", "*", *flags, url)
            assert 'kubelet_node_name{node="node-0"} 1' in text
        ca_file.unlink()
        client_file.unlink()
