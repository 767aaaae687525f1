"""Test API workers while processes die, leadership moves, and etcd stores the state."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from tests.integration.workers.nodes import MAPS, WAIT_S, Rest, control_node, named
from tests.support.etcd_servers import EtcdServers
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


def has_exited(process: psutil.Process) -> bool:
    with contextlib.suppress(psutil.NoSuchProcess):
        return process.status() == psutil.STATUS_ZOMBIE
    return True


def names(rest: Rest) -> set[str]:
    """List the ConfigMaps in pages, of which the later ones come from the store's history."""
    listed: set[str] = set()
    token = ""
    while True:
        page = rest.ok("GET", f"{MAPS}?limit=20&continue={token}")
        listed |= {item["metadata"]["name"] for item in page["items"]}
        if not (token := page["metadata"].get("continue", "")):
            return listed


def test_killed_workers_lose_no_write_and_do_not_outlive_their_parent(tmp_path: Path) -> None:
    with control_node(tmp_path, 1) as node:
        (worker,), acknowledged = node.workers, list[str]()
        holder, *writers = (node.on_each_worker()[0] for _ in range(5))
        start = holder.ok("GET", MAPS)["metadata"]["resourceVersion"]
        holder.begin_create(MAPS, b"{}", "joe")

        def write(number: int, rest: Rest) -> None:
            with contextlib.suppress(OSError, http.client.HTTPException):
                for name in (f"k{number}-{n}" for n in itertools.count()):
                    rest.ok("POST", MAPS, named(name))
                    acknowledged.append(name)

        with ThreadPoolExecutor(len(writers)) as threads:
            writing = threads.map(write, itertools.count(), writers)
            try:
                until(lambda: len(acknowledged) > 50, "writes are acknowledged", WAIT_S)
            finally:
                worker.kill()
            list(writing)
        until(lambda: node.metric("holdfast_api_worker_restarts_total") == 1, "noticed", WAIT_S)
        assert set(acknowledged) <= names(node.connect())  # usually before the worker is back
        assert node.metric("holdfast_seats_taken") == 0
        node.wait_for_workers(1)
        (rest,) = node.on_each_worker()
        assert set(acknowledged) <= names(rest)
        # The new worker has none of these changes, so it reads them from the store's history.
        unseen, events = set(acknowledged), rest.watch(MAPS, start)
        while unseen:
            unseen.discard(next(events)["object"]["metadata"]["name"])
        (successor,) = node.workers
        successor.suspend()  # so that it cannot see its link close
        node.child.kill()
        until(lambda: has_exited(successor), "the worker exits with its parent", WAIT_S)


def test_workers_follow_the_leader(tmp_path: Path) -> None:
    with control_node(tmp_path / "first", 1, "--name", "first") as first:
        join = re.search(r"--join (\S+)", first.run("member", "add"))
        assert join is not None
        with control_node(tmp_path / "second", 1, "--name", "second", "--join", join[1]) as second:
            first.run("member", "wait", "--timeout", f"{WAIT_S:g}s")
            connections = [*first.on_each_worker(), *second.on_each_worker()]
            start = connections[1].ok("GET", MAPS)["metadata"]["resourceVersion"]
            for leader in ("second", "first"):
                for writer, reader in itertools.permutations(connections):
                    written = writer.ok("POST", MAPS, {"metadata": {"generateName": "moved-"}})
                    path = f"{MAPS}/{written['metadata']['name']}"
                    assert _read(reader, path) == written
                    writer.ok("DELETE", path)
                until(
                    lambda name=leader: not first.cli.attempt("member", "transfer", name).code,
                    "leadership moves",
                    WAIT_S,
                )
            events = connections[1].watch(MAPS, start)
            own = (e["type"] for e in events if e["object"]["metadata"].get("generateName"))
            assert list(itertools.islice(own, 8)) == ["ADDED", "DELETED"] * 4


def _read(rest: Rest, path: str) -> object:
    """Read linearizably, which fails with 503 while a stalled machine causes an election."""
    replies = (rest.ask("GET", path) for _ in range(100))
    return next(reply.body for reply in replies if reply.status != 503)


def test_workers_serve_a_store_in_etcd_and_stop_with_their_parent(tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        etcd = EtcdServers(tmp_path / "etcd")
        stack.callback(etcd.stop)
        etcd.start()
        node = stack.enter_context(control_node(tmp_path, 2, "--store", f"etcd://{etcd.hosts}"))
        connections, workers = node.on_each_worker(), node.workers
        secrets = "/api/v1/namespaces/default/secrets"
        for writer, reader in itertools.permutations(connections):
            secret = {"metadata": {"generateName": "s-"}, "stringData": {"key": "value"}}
            written = writer.ok("POST", secrets, secret)
            assert _read(reader, f"{secrets}/{written['metadata']['name']}") == written
        node.child.terminate()
        assert node.child.wait(WAIT_S) == 0
        assert not any(worker.is_running() for worker in workers)
