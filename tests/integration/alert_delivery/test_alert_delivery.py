"""Test alerts on three real control nodes, whose leader changes at the worst moments.

The problems are receivers without a Secret, which need no node.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.control.features.alerts.courier import TAKEOVER_S
from tests.support.alert_sinks import MailSink, WebhookSink, declare_receiver
from tests.support.etcd_servers import EtcdServers
from tests.support.hollow_cluster import HollowCluster
from tests.support.ports import free_port
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(800)]

NAMES = ("a", "b", "c")


class ControlProcesses:
    """Control nodes on loopback, which nothing restarts."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.children: dict[str, subprocess.Popen[bytes]] = {}
        self._clusters: dict[str, HollowCluster] = {}

    def start(self, name: str, *flags: str) -> HollowCluster:
        home = self.directory / name
        cluster = self._clusters.setdefault(name, HollowCluster(home / "kubeconfig", free_port()))
        cluster.kubeconfig.unlink(missing_ok=True)
        argv = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-m", "holdfast.control", *flags]
        argv += [f"--name={name}", f"--data-dir={home}/control", f"--port={cluster.port}"]
        with home.with_suffix(".log").open("ab") as log:
            self.children[name] = subprocess.Popen(
                [*argv, f"--kubeconfig={cluster.kubeconfig}"], stdout=log, stderr=log
            )
        until(lambda: cluster.kubeconfig.exists() or self.children[name].poll() is not None)
        assert self.children[name].poll() is None, home.with_suffix(".log").read_text()[-2000:]
        return cluster

    def kill(self, *names: str) -> None:
        for name in names:
            self.children[name].kill()
            self.children[name].wait()


@pytest.fixture
def processes(tmp_path: Path) -> Iterator[ControlProcesses]:
    started = ControlProcesses(tmp_path)
    yield started
    started.kill(*started.children)


@pytest.fixture(params=["raft", "etcd"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[str]]:
    """Yield the flags that select a store."""
    if request.param == "raft":
        yield []
        return
    servers = EtcdServers(tmp_path / "etcd")
    try:
        servers.start()
        yield [f"--store=etcd://{servers.hosts}"]
    finally:
        servers.stop()


def leader_of(admin: HollowCluster) -> str:
    lines = admin.eventually(" leader ", "member", "list").splitlines()
    return next(line.split()[0] for line in lines if " leader " in line)


def about(sink: WebhookSink | MailSink, name: str) -> list[str]:
    return [item.status for item in sink.received if f"{name}: " in item.title]


def set_up(admin: HollowCluster, *sinks: WebhookSink | MailSink) -> None:
    admin.run("alerts", "configure", "--fire-after=2s", "--resolve-after=2s")
    for sink in sinks:
        admin.run("alerts", "add", sink.url, "--no-test")


def stays_silent(sink: WebhookSink) -> bool:
    count = len(sink.requests)
    time.sleep(10)
    return len(sink.requests) == count


@contextlib.contextmanager
def during_delivery(admin: HollowCluster, hook: WebhookSink, name: str) -> Iterator[str]:
    """Yield the leader's name while the webhook has a new alert, but has not answered."""
    hook.answers.clear()
    declare_receiver(admin, name)
    until(lambda: about(hook, name))
    yield leader_of(admin)
    hook.answers.set()


def test_changes_of_the_leader(processes: ControlProcesses, store: list[str]) -> None:
    admin = processes.start("a", *store)
    for name in NAMES[1:]:
        admin = processes.start(name, *store, "--join", admin.run("member", "add").split()[-1])
    until(lambda: admin.attempt("member", "list").out.count(" voter ") == 2)
    with WebhookSink() as hook, WebhookSink() as heartbeat:
        set_up(admin, hook)
        admin.run("alerts", "silence", "--reason=ControlNodeDown")
        with during_delivery(admin, hook, "transferred") as leader:
            if not store:  # With etcd, leadership cannot be transferred.
                admin.run("member", "transfer", next(name for name in NAMES if name != leader))
        with during_delivery(admin, hook, "stopped") as leader:
            processes.children[leader].terminate()
            time.sleep(1)
        processes.children[leader].wait()
        processes.start(leader, *store)
        with during_delivery(admin, hook, "killed") as leader:
            processes.kill(leader)
        until(lambda: len(about(hook, "killed")) == 2, most_s=90 + TAKEOVER_S)
        assert not hook.with_status("resolved")
        admin.run("delete", "alertreceivers", "--all")
        until(lambda: len(hook.with_status("resolved")) >= 3)
        assert about(hook, "transferred") == about(hook, "stopped") == ["firing", "resolved"]
        first, repeated, _ = (item for item in hook.received if "killed: " in item.title)
        assert first.id == repeated.id
        admin.run("alerts", "heartbeat", heartbeat.url, "--every=2s", "--no-test")
        until(lambda: heartbeat.requests)
        if not store:
            processes.kill(*set(NAMES) - {leader_of(admin)})
            until(lambda: stays_silent(heartbeat))


def test_failing_receivers_and_a_restored_copy(processes: ControlProcesses) -> None:
    admin = processes.start("original")
    with WebhookSink() as hook, WebhookSink() as heartbeat, MailSink() as mail:
        set_up(admin, hook)
        admin.run("alerts", "heartbeat", heartbeat.url, "--every=2s")
        hook.code = 500
        declare_receiver(admin, "broken")
        until(lambda: hook.requests and stays_silent(heartbeat))
        set_up(admin, mail)
        until(lambda: about(mail, "webhook") and not stays_silent(heartbeat))
        hook.code = 200
        admin.run("alerts", "test", "webhook")
        until(lambda: about(hook, "broken") and about(mail, "webhook") == ["firing", "resolved"])
        assert about(hook, "broken") == about(mail, "broken") == ["firing"]

        file = str(processes.directory / "backup")
        admin.run("backup", "save", file)
        processes.kill("original")
        restore = admin.process("backup", "restore", file, f"--data-dir={processes.directory}/copy")
        output = restore.communicate()
        assert restore.returncode == 0, output
        sent, metrics_port = len(hook.requests), free_port()
        copy = processes.start("copy", f"--metrics-port={metrics_port}")
        copy.eventually("paused", "alerts", "receivers")
        assert "it is paused" in copy.attempt("why", "-A").out
        checked = copy.attempt("check").out
        assert stays_silent(heartbeat) and len(hook.requests) == sent
        copy.run("alerts", "resume")
        until(lambda: len(about(hook, "broken")) == 2 and not stays_silent(heartbeat))
    assert "it is paused" in checked
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{metrics_port}/metrics") as response:
        assert b'holdfast_alert_deliveries_total{result="success",type="firing"}' in response.read()
