"""Test /metrics and the paths below it of a control node process, as a scraper sees them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.support.hollow_cluster import HollowCluster
from tests.support.https import Http, scrape, total
from tests.support.waiting import until

BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"


@pytest.fixture
def web(shared_cluster: HollowCluster) -> Iterator[Http]:
    """Yield an administrator's connection to the running cluster."""
    client = Http(shared_cluster)
    with closing(client.connection):
        yield client


def test_rest_and_grpc_requests_share_their_labels(
    web: Http, shared_cluster: HollowCluster
) -> None:
    labels = {"verb": "GET", "version": "v1", "resource": "podtemplates", "scope": "resource"}
    before = total(scrape(web), "apiserver_request_total", code="404", **labels)
    assert web.ask("GET", "/api/v1/namespaces/default/podtemplates/missing").status == 404
    assert total(scrape(web), "apiserver_request_total", code="404", **labels) == before + 1
    shared_cluster.refused("get", "podtemplate", "missing")
    samples = scrape(web)
    assert total(samples, "apiserver_request_total", code="404", **labels) == before + 2
    assert total(samples, "apiserver_request_duration_seconds_bucket", le="60", **labels) >= 2


def test_callers_cannot_choose_label_values(web: Http) -> None:
    for path in ("/zebra", "/apis/zebra/v1/zebras", "/api/v1/namespaces/zebra/pods/zebra/zebra"):
        assert web.ask("GET", path).status == 404
    assert "zebra" not in str([s for s in scrape(web) if s.name.startswith("apiserver_")])


def test_a_watch_is_long_running_until_it_ends(web: Http, shared_cluster: HollowCluster) -> None:
    def watches() -> float:
        return total(scrape(web), "apiserver_longrunning_requests", resource="podtemplates")

    with closing(Http(shared_cluster).connection) as connection:
        connection.request("GET", "/api/v1/podtemplates?watch=true")
        with connection.getresponse():
            assert watches() == 1
    until(lambda: watches() == 0, "the end of the watch")


def test_a_deployment_shows_in_all_components(web: Http, shared_cluster: HollowCluster) -> None:
    cluster = shared_cluster.inside("metered")
    cluster.run("create", "deployment", "web", "--image=nginx", "--replicas=2")
    cluster.run("rollout", "status", "deployment/web")
    samples = scrape(web)
    assert total(samples, "scheduler_schedule_attempts_total", result="scheduled") >= 2
    assert total(samples, "workqueue_adds_total") >= 2
    assert total(samples, "workqueue_work_duration_seconds_count") >= 2
    assert total(samples, "apiserver_storage_objects", resource="deployments.apps") >= 1
    assert total(samples, "apiserver_current_inflight_requests", request_kind="readOnly") >= 1
    assert total(samples, "etcd_disk_wal_fsync_duration_seconds_count") >= 1
    assert total(samples, "process_resident_memory_bytes") > 0
    assert total(samples, "holdfast_user_certificate_expiration_timestamp_seconds") > 0
    for name in ("etcd_server_has_leader", "kubernetes_build_info", "holdfast_control_nodes"):
        assert total(samples, name) == 1
    state = scrape(web, "/metrics/state")
    assert total(state, "kube_deployment_status_replicas_available", namespace="metered") == 2
    assert total(state, "kube_pod_status_phase", namespace="metered", phase="Running") == 2
    assert total(state, "kube_pod_info", namespace="metered", created_by_kind="ReplicaSet") == 2


def test_monitoring_may_read_the_health_checks(web: Http) -> None:
    assert total(scrape(web, "/metrics/slis"), "kubernetes_healthcheck", type="readyz") == 1
    scraper = {"Impersonate_User": "scraper", "Impersonate_Group": "system:monitoring"}
    assert web.ask("GET", "/metrics/slis", **scraper).status == 200
    assert web.ask("GET", "/metrics/slis", Impersonate_User="jane").status == 403


def test_state_needs_a_permission_of_its_own(web: Http) -> None:
    scraper = {"Impersonate_User": "scraper", "Impersonate_Group": "system:monitoring"}
    assert web.ask("GET", "/metrics", **scraper).status == 200
    assert web.ask("GET", "/metrics/state", **scraper).status == 403
    assert web.ask("POST", "/metrics/state").status == 405


def test_state_steps_aside_for_kube_state_metrics(web: Http) -> None:
    binding = {
        "metadata": {"name": "ksm", "labels": {"app.kubernetes.io/name": "kube-state-metrics"}},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
    }
    assert web.ask("POST", BINDINGS, binding).status == 201
    try:
        names = {sample.name for sample in scrape(web, "/metrics/state")}
        assert not any(name.startswith("kube_") for name in names)
    finally:
        web.ask("DELETE", f"{BINDINGS}/ksm")
    assert total(scrape(web, "/metrics/state"), "kube_namespace_labels", namespace="default") == 1
