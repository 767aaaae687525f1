"""API workers on a machine that was installed from the package, inside the hardened unit."""

from __future__ import annotations

import contextlib
import http.client
import threading
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import psutil
import pytest

from holdfast.api import release
from holdfast.api.identity import Identity
from holdfast.system.packages import package_files
from tests.integration.workers.nodes import MAPS, ControlProcess, binding, named
from tests.machines import packages, sets
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

WORKERS = 2
REST_PORT, METRICS_PORT = 6443, 6446
RESTARTS = "holdfast_api_worker_restarts_total"
BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
PODS = "/api/v1/namespaces/default/pods"
WIDGETS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {kind: Widget, plural: widgets}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            color: {type: string, x-kubernetes-validations: [{rule: "self.matches('^[a-z]+$')"}]}
"""

FindControl = Callable[[], ControlProcess]


@pytest.fixture(scope="module")
def single(package: Path) -> Iterator[InstalledCluster]:
    """Yield a cluster of one machine."""
    with sets.booted(same=True, prepared=True) as machines:
        cluster = InstalledCluster(machines)
        packages.install(machines, cluster.names, package)
        cluster.holdfast("init", f"--set=api_workers={WORKERS}")
        yield cluster
        journal = cluster.run(FIRST, "journalctl", "--unit=holdfast-control")
        assert "Traceback" not in journal and "State 'stop-sigterm' timed out" not in journal


@pytest.fixture(scope="module")
def newer() -> Path:
    return packages.variant("next", data_format=release.KNOWN + 1)


@pytest.fixture
def find_control(single: InstalledCluster) -> Iterator[FindControl]:
    """Run the test in the machine's network, and yield a function that finds the unit's process."""
    with single.machines.lan.namespace(FIRST).entered(), contextlib.ExitStack() as cleanup:
        yield partial(_control_process, single, cleanup)


def _control_process(cluster: InstalledCluster, cleanup: contextlib.ExitStack) -> ControlProcess:
    address = (cluster.addresses[FIRST], REST_PORT)
    sockets = psutil.net_connections("tcp4")
    (pid,) = {each.pid for each in sockets if each.laddr == address and not each.raddr}
    data_dir = Path(f"/proc/{pid}/root/var/lib/holdfast/control")
    control = ControlProcess(psutil.Process(pid), data_dir, address, METRICS_PORT, cleanup)
    control.wait_for_workers(WORKERS)
    return control


def proc(process: psutil.Process, name: str) -> str:
    return Path(f"/proc/{process.pid}/{name}").read_text()


def releases(control: ControlProcess) -> set[str]:
    """Return the releases from which the workers have loaded their interpreter and libraries."""
    words = (word for worker in control.workers for word in proc(worker, "maps").split())
    return {Path(word).parts[3] for word in words if word.startswith("/opt/holdfast/")}


def kill(control: ControlProcess, *workers: psutil.Process) -> None:
    """Kill workers, and wait until the control process has noticed."""
    expected = control.metric(RESTARTS) + len(workers)
    for worker in workers:
        worker.kill()
    until(lambda: control.metric(RESTARTS) == expected, "the exits are counted", WAIT_S, 0.2)


@contextlib.contextmanager
def losing_no_write(find_control: FindControl) -> Iterator[None]:
    """Create ConfigMaps throughout the block. Then each worker must have all acknowledged ones."""
    control, acknowledged, stop = find_control(), set[str](), threading.Event()
    tls = control.tls()

    def write() -> None:
        while not stop.wait(0.2):
            with (
                contextlib.suppress(OSError, http.client.HTTPException),
                contextlib.closing(control.connect(tls)) as rest,
            ):
                while not stop.wait(0.1):
                    status, body = rest.ask("POST", MAPS, named(uuid.uuid4().hex))
                    assert status in (201, 503), body
                    if status == 201:
                        acknowledged.add(body["metadata"]["name"])

    with ThreadPoolExecutor() as threads:
        writers = [threads.submit(write) for _ in range(WORKERS)]
        try:
            until(lambda: len(acknowledged) > 10, "writes are acknowledged", WAIT_S)
            yield
            count = len(acknowledged)
            until(lambda: len(acknowledged) > count + 10, "writes continue", WAIT_S)
        finally:
            stop.set()
            for writer in writers:
                writer.result()
    for rest in find_control().on_each_worker():
        assert acknowledged <= {item["metadata"]["name"] for item in rest.ok("GET", MAPS)["items"]}


def test_workers_serve_inside_the_units_sandbox(
    single: InstalledCluster, find_control: FindControl
) -> None:
    control = find_control()
    workers = control.workers
    assert len(workers) == WORKERS
    for worker in workers:
        confinement = {"NoNewPrivs:\t1", "Seccomp:\t2", "CapBnd:\t" + "0" * 16}
        assert confinement <= set(proc(worker, "status").splitlines())
        assert "/holdfast-control.service" in proc(worker, "cgroup")
        assert " / overlay ro," in proc(worker, "mounts")
        assert int(proc(worker, "oom_score_adj")) > int(proc(control.process, "oom_score_adj"))

    single.apply(WIDGETS)
    for number, rest in enumerate(control.on_each_worker()):
        # CEL and its regular expressions are loaded on first use, and so under the unit's filters.
        widget = named(f"w{number}", apiVersion="example.com/v1", kind="Widget")
        for color, status in (("RED", 422), ("red", 201)):
            reply = rest.ask("POST", "/apis/example.com/v1/widgets", {**widget, "color": color})
            assert reply.status == status, reply.body

        pod = f"hello-{number}"
        container = {"name": "c", "image": "localhost/holdfast-demo:1", "command": ["echo", pod]}
        rest.ok(
            "POST", PODS, named(pod, spec={"containers": [container], "restartPolicy": "Never"})
        )
        single.holdfast(
            "wait", f"pod/{pod}", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=5m"
        )
        # The worker relays these two requests to the control process.
        assert rest.ok("GET", f"{PODS}/{pod}/log") == f"{pod}\n".encode()
        rest.ok("DELETE", f"{PODS}/{pod}")
    assert control.workers == workers


@pytest.mark.parametrize(
    ("user", "command", "status"),
    [("ann", "delete clusterrolebinding", 403), ("joe", "certificate revoke", 401)],
)
def test_revoked_rights_end_on_open_connections(
    single: InstalledCluster, find_control: FindControl, user: str, command: str, status: int
) -> None:
    control = find_control()
    revision = control.connect().ok("POST", BINDINGS, binding(user))["metadata"]["resourceVersion"]
    tls = control.tls(Identity(user))
    readers = control.on_each_worker(tls)
    watches = [rest.watch(MAPS, revision) for rest in control.on_each_worker(tls)]
    assert [rest.ask("GET", MAPS).status for rest in readers] == [200] * WORKERS

    single.holdfast(*command.split(), user)
    for rest, events in zip(readers, watches, strict=True):
        assert rest.ask("GET", MAPS).status == status
        assert rest.ask("POST", MAPS, named(user)).status == status
        assert [(event["type"], event["object"]["code"]) for event in events] == [("ERROR", status)]


def test_killed_workers_are_replaced_and_the_unit_keeps_running(find_control: FindControl) -> None:
    control = find_control()
    with losing_no_write(find_control):
        (victim, _), (_, survivor) = control.workers, control.on_each_worker()
        kill(control, victim)
        survivor.ok("GET", MAPS)
        control.wait_for_workers(WORKERS)
        kill(control, *control.workers)
        control.connect().ok("GET", MAPS)
    assert find_control().process == control.process


def test_workers_follow_an_upgrade_and_its_rollback(
    single: InstalledCluster, package: Path, newer: Path, find_control: FindControl
) -> None:
    old, new = (package_files.read(path).release for path in (package, newer))
    control = find_control()
    revoked = control.tls(Identity("eve"))
    single.holdfast("certificate", "revoke", "eve")
    single.holdfast("wait", "--for=condition=Ready", f"machine/{FIRST}", "--timeout=5m")
    for arguments, expected in ((single.upgrade_to(newer), new), (("upgrade", "rollback"), old)):
        workers = control.workers
        with losing_no_write(find_control):
            single.holdfast(*arguments)
        control = find_control()
        assert not any(worker.is_running() for worker in workers)
        assert releases(control) == {expected} and control.metric(RESTARTS) == 0
        statuses = [rest.ask("GET", MAPS).status for rest in control.on_each_worker(revoked)]
        assert statuses == [401] * WORKERS

    # An upgrade switches the link before it restarts the unit. A worker that starts in between
    # must have its parent's release, because their protocol has no versions.
    link = "/opt/holdfast/current"
    target = Path(single.run(FIRST, "readlink", link).strip())
    single.run(FIRST, "ln", "-sfn", str(target.with_name(new)), link)
    try:
        kill(control, control.workers[0])
        assert releases(find_control()) == {old}
    finally:
        single.run(FIRST, "ln", "-sfn", str(target), link)
