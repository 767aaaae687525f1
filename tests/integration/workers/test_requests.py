"""Test that a control node with two API workers answers as one server does."""

from __future__ import annotations

import itertools
import json
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

import pytest

from holdfast.api.identity import ADMINS, Identity
from tests.integration.workers.nodes import (
    MAPS,
    WAIT_S,
    Node,
    Rest,
    binding,
    control_node,
    named,
    serves,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

NAMESPACES = "/api/v1/namespaces"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
FLOW_CONTROL = "/apis/flowcontrol.apiserver.k8s.io/v1"
POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{level: RequestResponse, users: [audited]}]
"""
Result = TypeVar("Result")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    directory = tmp_path_factory.mktemp("workers")
    (directory / "policy").write_text(POLICY)
    audit = (f"--audit-policy-file={directory}/policy", f"--audit-log-path={directory}/audit.log")
    with control_node(directory, 2, *audit) as running:
        yield running


def at_once(connections: list[Rest], work: Callable[[int, Rest], Result]) -> list[Result]:
    with ThreadPoolExecutor(len(connections)) as threads:
        return list(threads.map(work, itertools.count(), connections))


def many(node: Node, per_worker: int, user: Identity | None = None) -> list[Rest]:
    tls = node.tls(user) if user else node.tls()
    return [rest for _ in range(per_worker) for rest in node.on_each_worker(tls)]


def test_reads_see_the_writes_of_other_workers_and_of_grpc(node: Node) -> None:
    first, second = node.on_each_worker()
    path = f"{MAPS}/fresh"
    node.run("create", "configmap", "fresh", "--from-literal=n=grpc")
    assert second.ok("GET", path)["data"] == {"n": "grpc"}
    for number in range(30):
        first, second = second, first
        written = first.ok("PATCH", path, {"data": {"n": str(number)}})
        assert second.ok("GET", path) == written
    assert node.run("get", "configmap", "fresh", "-o", "jsonpath={.data.n}").strip() == "29"


def test_watches_are_complete_and_resume_on_another_worker(node: Node) -> None:
    watcher, resumer = node.on_each_worker()
    path = f"{NAMESPACES}/watched/configmaps"
    start = watcher.ok("POST", NAMESPACES, named("watched"))["metadata"]["resourceVersion"]
    events = watcher.watch(path, start)

    def write(number: int, rest: Rest) -> list[str]:
        replies = [rest.ok("POST", path, named(f"w{number}-{n}")) for n in range(10)]
        return [reply["metadata"]["resourceVersion"] for reply in replies]

    def revisions(stream: Iterator[Any], count: int) -> list[str]:
        objects = (event["object"]["metadata"] for event in stream)
        own = (meta["resourceVersion"] for meta in objects if meta["name"].startswith("w"))
        return list(itertools.islice(own, count))

    written = sorted(itertools.chain(*at_once(many(node, 2), write)), key=int)
    assert revisions(events, 40) == written
    assert revisions(resumer.watch(path, written[14]), 25) == written[15:]


def test_only_one_create_of_a_name_succeeds_and_no_patch_is_lost(node: Node) -> None:
    connections = many(node, 4)
    created = at_once(connections, lambda _, rest: rest.ask("POST", MAPS, named("once")).status)
    assert Counter(created) == {201: 1, 409: 7}
    at_once(
        connections,
        lambda number, rest: [
            rest.ok("PATCH", f"{MAPS}/once", {"data": {f"k{number}-{n}": ""}}) for n in range(5)
        ],
    )
    assert len(connections[0].ok("GET", f"{MAPS}/once")["data"]) == 40


def test_quotas_and_cluster_ips_are_exact(node: Node) -> None:
    connections = many(node, 4)
    root = f"{NAMESPACES}/limited"
    connections[0].ok("POST", NAMESPACES, named("limited"))
    connections[1].ok("POST", f"{root}/resourcequotas", named("q", spec={"hard": {"secrets": "3"}}))
    statuses = at_once(
        connections, lambda number, rest: rest.ask("POST", f"{root}/secrets", named(f"s{number}"))
    )
    assert Counter(reply.status for reply in statuses) == {201: 3, 403: 5}

    def create_service(name: str, rest: Rest, **spec: str) -> Any:
        body = named(name, spec={"ports": [{"port": 80}], **spec})
        return rest.ask("POST", f"{NAMESPACES}/default/services", body)

    services = at_once(connections, lambda number, rest: create_service(f"s{number}", rest))
    addresses = {reply.body["spec"]["clusterIP"] for reply in services}
    assert len(addresses) == 8
    connections[0].ok("DELETE", f"{NAMESPACES}/default/services/s0")
    freed = services[0].body["spec"]["clusterIP"]
    claims = at_once(connections, lambda n, rest: create_service(f"c{n}", rest, clusterIP=freed))
    assert [reply.status for reply in claims].count(201) == 1


def test_a_deleted_namespace_leaves_no_objects(node: Node) -> None:
    deleter, *writers = many(node, 3)
    path = f"{NAMESPACES}/doomed/configmaps"
    deleter.ok("POST", NAMESPACES, named("doomed"))

    def work(number: int, rest: Rest) -> int:
        if rest is deleter:
            until(lambda: len(rest.ok("GET", path)["items"]) > 10, "writers write", WAIT_S)
            return rest.ask("DELETE", f"{NAMESPACES}/doomed").status
        statuses = (rest.ask("POST", path, named(f"d{number}-{n}"))[0] for n in itertools.count())
        return next(status for status in statuses if status != 201)

    deleted, *rejected = at_once([deleter, *writers], work)
    assert deleted == 200 and set(rejected) <= {403, 404}
    until(lambda: deleter.ask("GET", f"{NAMESPACES}/doomed").status == 404, "it is gone", WAIT_S)
    assert deleter.ok("GET", path)["items"] == []


def test_seats_are_shared_by_all_workers_and_other_users_keep_theirs(node: Node) -> None:
    admin, (*holders, first, second) = node.connect(), many(node, 2)
    limited = {"nominalConcurrencyShares": 1, "limitResponse": {"type": "Reject"}}  # two seats
    level = named("tiny", spec={"type": "Limited", "limited": limited})
    everything = {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"]}
    rule = {
        "subjects": [{"kind": "User", "user": {"name": "greedy"}}],
        "resourceRules": [everything],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
    }
    schema = named("tiny", spec={"priorityLevelConfiguration": {"name": "tiny"}, "rules": [rule]})
    admin.ok("POST", f"{FLOW_CONTROL}/prioritylevelconfigurations", level)
    schema_uid = admin.ok("POST", f"{FLOW_CONTROL}/flowschemas", schema)["metadata"]["uid"]
    for user in ("greedy", "modest"):
        admin.ok("POST", f"{RBAC}/clusterrolebindings", binding(user))
    body = b'{"metadata":{"generateName":"greedy-"}}'
    for holder in holders:
        holder.begin_create(MAPS, body, "greedy")
    for rest, path in itertools.product((first, second), (MAPS, "/apis")):
        assert rest.ask("GET", path, headers={"Impersonate-User": "greedy"}).status == 429
        rest.ok("GET", path, headers={"Impersonate-User": "modest"})
    assert holders[0].end_create(body) == 201
    holders[1].close()
    seats = "apiserver_flowcontrol_current_executing_seats"
    until(lambda: node.metric(seats, priority_level="tiny") == 0, "seats are free", WAIT_S)
    second.ok("GET", MAPS, headers={"Impersonate-User": "greedy"})
    for path in (MAPS, "/apis", "/version"):
        second.request("GET", path, headers={"Impersonate-User": "greedy"})
        response = second.getresponse()
        response.read()
        assert response.getheader("X-Kubernetes-PF-FlowSchema-UID") == schema_uid


def test_rbac_and_revocation_hold_for_the_next_request(node: Node) -> None:
    admin, tls = node.on_each_worker()[0], node.tls(Identity("joe"))
    readers, watchers = node.on_each_worker(tls), node.on_each_worker(tls)
    for _ in range(5):
        admin.ok("POST", f"{RBAC}/clusterrolebindings", binding("joe"))
        assert [rest.ask("GET", MAPS).status for rest in readers] == [200, 200]
        admin.ok("DELETE", f"{RBAC}/clusterrolebindings/joe")
        assert [rest.ask("GET", MAPS).status for rest in readers] == [403, 403]
    created = admin.ok("POST", f"{RBAC}/clusterrolebindings", binding("joe"))
    watches = [rest.watch(MAPS, created["metadata"]["resourceVersion"]) for rest in watchers]
    until(lambda: node.metric("holdfast_watches_open") == 2, "watches are counted", WAIT_S)
    node.run("certificate", "revoke", "joe")
    for rest, path in itertools.product(readers, (MAPS, "/apis")):
        assert rest.ask("GET", path).status == 401
    for events in watches:
        assert [(event["type"], event["object"]["code"]) for event in events] == [("ERROR", 401)]
    until(lambda: node.metric("holdfast_watches_open") == 0, "their slots are free", WAIT_S)


def test_cached_tokens_and_grants_end_with_their_objects(node: Node) -> None:
    admin, readers = node.connect(), node.on_each_worker(node.tls_without_certificate())
    accounts, path = f"{NAMESPACES}/default/serviceaccounts", f"{MAPS}/granted"
    admin.ok("POST", MAPS, named("granted"))
    admin.ok("POST", accounts, named("robot"))
    token = admin.ok("POST", f"{accounts}/robot/token", {"spec": {}})["status"]["token"]
    subject = {"kind": "ServiceAccount", "namespace": "default", "name": "robot"}
    admin.ok("POST", f"{RBAC}/clusterrolebindings", {**binding("robot"), "subjects": [subject]})

    def statuses() -> list[int]:
        headers = {"Authorization": f"Bearer {token}"}
        return [rest.ask("GET", path, headers=headers).status for rest in readers]

    assert statuses() == [200, 200]
    admin.ok("DELETE", f"{RBAC}/clusterrolebindings/robot")
    assert statuses() == [403, 403]
    admin.ok("DELETE", f"{accounts}/robot")
    assert statuses() == [401, 401]


def test_a_websocket_is_relayed_in_both_directions(node: Node) -> None:
    admin, (rest, _) = node.connect(), node.on_each_worker()
    admin.ok("POST", MAPS, named("streamed"))
    rest.sock.sendall(
        f"GET {MAPS}?watch=1&fieldSelector=metadata.name=streamed HTTP/1.1\r\nHost: x\r\n"
        "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n".encode()
    )

    def read_until(expected: bytes) -> None:
        received = b""
        while expected not in received:
            data = rest.sock.recv(4096)
            assert data, received
            received += data

    read_until(b'"name":"streamed"')
    rest.sock.sendall(b"\x89\x84\0\0\0\0echo")  # a ping, with a mask of zeros
    read_until(b"\x8a\x04echo")


def test_each_request_is_audited_and_counted_once(node: Node) -> None:
    connections = many(node, 2, Identity("audited", (ADMINS,)))
    leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases"

    def work(number: int, rest: Rest) -> None:
        for name in (f"a{number}-{n}" for n in range(10)):
            lease = {"metadata": {"name": name, "annotations": {"a": "x" * 20_000}}}
            rest.ok("POST", leases, lease)  # prepared by the worker
            rest.ok("DELETE", f"{leases}/{name}")  # run by the control process
            rest.ok("GET", "/apis")  # relayed

    at_once(connections, work)
    log = node.directory / "audit.log"
    until(lambda: log.read_text().count("\n") >= 120, "all lines are written", WAIT_S)
    events = [json.loads(line) for line in log.read_text().splitlines()]
    assert Counter(event["verb"] for event in events) == {"create": 40, "delete": 40, "get": 40}
    assert len({event["auditID"] for event in events}) == 120
    assert all(event["sourceIPs"] == ["127.0.0.1"] for event in events)
    assert all("responseObject" in event for event in events if event["verb"] != "get")

    def counts() -> list[float]:
        total = "apiserver_request_total"
        return [node.metric(total, resource="leases", verb=verb) for verb in ("POST", "DELETE")]

    until(lambda: counts() == [40, 40], "the requests are counted", WAIT_S)


def test_history_names_the_user(node: Node) -> None:
    ann, bob = (node.on_each_worker(node.tls(Identity(n, (ADMINS,))))[0] for n in ("ann", "bob"))
    ann.ok("POST", MAPS, named("edited", data={"a": "1"}))
    bob.ok("PATCH", f"{MAPS}/edited", {"data": {"a": "2"}})
    ann.ok("DELETE", f"{MAPS}/edited")

    def history() -> list[tuple[str, str]]:
        changes = json.loads(node.run("history", "configmap", "edited", "-o", "json"))
        return sorted((change["user"], change["action"]) for change in changes["changes"])

    until(lambda: len(history()) == 3, "the changes are recorded", WAIT_S)
    assert history() == [("ann", "created"), ("ann", "deleted"), ("bob", "changed")]


def test_a_connection_stays_with_its_worker_after_relayed_requests(node: Node) -> None:
    rest, _ = node.on_each_worker()
    assert rest.ask("HEAD", "/healthz") == (200, b"")
    assert b"kubernetes_healthcheck" in rest.ok("GET", "/metrics/slis")
    assert rest.ok("GET", "/openapi/v3/api/v1")["paths"]
    assert b"kube_configmap" in rest.ok("GET", "/metrics/state")  # a chunked response
    body = json.dumps(named("waited", data={"a": "x" * 500_000})).encode()
    chunks = iter((body[:10], body[10:]))
    rest.request("POST", f"{MAPS}?wait=5m", chunks, {"Content-Type": "application/json"})
    response = rest.getresponse()
    assert (response.status, response.getheader("Holdfast-Ready")) == (201, "true")
    assert json.load(response)["data"] == rest.ok("GET", f"{MAPS}/waited")["data"]
    small = b'{"metadata":{"name":"expected"}}'
    rest.begin_create(f"{MAPS}?wait=5m", small)
    assert rest.end_create(small) == 201
    assert serves(node.workers[0], rest)


def test_workers_get_no_secret_in_arguments_or_environment(node: Node) -> None:
    assert "SOME_TOKEN" in node.process.environ()
    for worker in node.workers:
        *_, module, level, first, second, third = worker.cmdline()
        assert (module, level) == ("holdfast.control.workers", "info")
        assert (first + second + third).isdecimal()
        assert "SOME_TOKEN" not in worker.environ()


def test_workers_use_the_openssl_configuration_of_the_control_process(node: Node) -> None:
    expected = node.process.environ()["OPENSSL_CONF"]
    assert [worker.environ().get("OPENSSL_CONF") for worker in node.workers] == [expected] * 2
