"""PostgreSQL is backed up under writes, its cluster is destroyed, and a command brings it back."""

from __future__ import annotations

import contextlib
import json
import logging
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from pathlib import Path

import pytest
import yaml

from tests.integration.ansible.playbooks import ROOT, bundle, run_playbook
from tests.integration.data_protection.storage_servers import S3_CREDENTIALS, s3_server
from tests.machines import sets
from tests.machines.light import public_images
from tests.support.cluster import HOLDFAST, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

WAIT_S = 600
PASSWORD = "correct-horse-battery"
PSQL = ("psql", "-U", "postgres", "-qAt", "-v", "ON_ERROR_STOP=1")
SCHEMA = "create extension amcheck; create table orders (id int primary key, filler text)"
INSERT = "insert into orders values ({0}, repeat(md5('{0}'), 30)) returning id;\n"

log = logging.getLogger(__name__)


class Database:
    """examples/database.yaml in a cluster. `command` is the command line that runs `holdfast`."""

    def __init__(self, command: Sequence[str]) -> None:
        self._command = command

    def holdfast(self, *arguments: str, stdin: bytes = b"") -> str:
        result = subprocess.run(
            [*self._command, *arguments], input=stdin, capture_output=True, timeout=WAIT_S
        )
        assert result.returncode == 0, (result.stdout + result.stderr).decode()
        return result.stdout.decode()

    def import_image(self) -> None:
        """No registry is reachable, and images are not part of a backup."""
        self.holdfast(
            "image", "import", "-", stdin=public_images.archive("postgres:18").read_bytes()
        )

    def query(self, sql: str) -> str:
        self.holdfast("rollout", "status", "deployment/database", f"--timeout={WAIT_S}s")
        return self.holdfast("exec", "deployment/database", "--", *PSQL, "-c", sql).strip()

    @contextlib.contextmanager
    def under_writes(self) -> Iterator[list[float]]:
        """Commit one row after the other. Yields the times at which the commits were confirmed."""
        argv = [*self._command, "exec", "-i", "deployment/database", "--", *PSQL]
        psql = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        commits: list[float] = []

        def write() -> None:
            with contextlib.suppress(BrokenPipeError):
                while psql.stdin.write(INSERT.format(len(commits) + 1).encode()):
                    if not psql.stdout.readline():
                        return
                    commits.append(time.time())

        writer = threading.Thread(target=write)
        writer.start()
        with psql:
            try:
                yield commits
            finally:
                psql.kill()
                writer.join()

    def back_up_twice(self, url: str, password_file: str, destroy: Callable[[], object]) -> int:
        """Destroy the cluster after two scheduled backups. Return the rows that must survive."""
        self.import_image()
        self.holdfast("apply", "-f", "-", stdin=(ROOT / "examples/database.yaml").read_bytes())
        self.query(SCHEMA)
        self.holdfast("backup", "repository", "add", "vault", url, "--password-file", password_file)
        completed: list[dict] = []

        def has_two_backups() -> bool:
            time.sleep(2)
            backups = json.loads(self.holdfast("get", "backups", "-o", "json"))["items"]
            statuses = [backup["status"] for backup in backups]
            assert not [status for status in statuses if status["phase"] == "Failed"]
            completed[:] = [status for status in statuses if status["phase"] == "Completed"]
            return len(completed) >= 2

        with self.under_writes() as commits:
            self.holdfast("backup", "schedule", "often", "--cron=* * * * *", "--max-pause=60s")
            until(has_two_backups, "two scheduled backups", WAIT_S)
            ended_at = time.time()
            until(lambda: commits[-1] > ended_at, "the database still takes writes")
            destroy()
        last = max(completed, key=lambda status: status["startTime"])
        (volume,) = last["volumes"]
        assert volume["pointInTime"], volume
        started_at = datetime.fromisoformat(last["startTime"]).timestamp()
        rows = sum(committed_at < started_at for committed_at in commits)
        log.info("%s of %s rows precede the last backup: %s", rows, len(commits), volume)
        assert rows > 100
        return rows

    def assert_has_rows(self, rows: int) -> None:
        self.import_image()
        self.holdfast("delete", "pod", "-l", "app=database")  # It is backing off from its pull.
        count, highest = map(int, self.query("select count(*), max(id) from orders").split("|"))
        log.info("%s rows are back", count)
        assert count == highest >= rows
        assert (
            self.query("select count(*) from orders where filler != repeat(md5(id::text), 30)")
            == "0"
        )
        assert self.query("select count(*) from verify_heapam('orders')") == "0"
        self.query("select bt_index_check('orders_pkey', true)")


def test_a_local_cluster_comes_back_from_a_directory(tmp_path: Path) -> None:
    url, password = str(tmp_path / "vault"), tmp_path / "password"
    password.write_text(PASSWORD + "\n")

    def start(lab) -> Database:
        lab.holdfast("up", "--detach", "--nodes", "2")
        kubeconfig = f"KUBECONFIG={lab.data_dir}/admin.kubeconfig"
        return Database([*lab.home.entering, "env", kubeconfig, HOLDFAST])

    with cluster() as old, node_address(old):
        rows = start(old).back_up_twice(url, str(password), lambda: old.holdfast("down", "--purge"))
    with cluster() as new, node_address(new):
        database = start(new)
        database.holdfast("restore", "--from", url, "--password-file", str(password), "--yes")
        database.assert_has_rows(rows)


def test_installed_machines_come_back_from_s3(tmp_path: Path, monkeypatch) -> None:
    bundle()
    for name, value in S3_CREDENTIALS.items():
        monkeypatch.setenv(name, value.decode())
    variables = [f"{name}={value.decode()}" for name, value in S3_CREDENTIALS.items()]
    with sets.booted(control=1, nodes=1) as machines:
        router = machines.lan.address(0).rpartition(".")[0] + ".1"
        with s3_server(tmp_path / "s3", router, machines.entering()) as storage:
            assert not (result := run_playbook(machines, "site")).broken, result.output
            machines.run("control-1", "sh", "-c", f"echo {PASSWORD} >/srv/password")
            old = Database([*machines.entering("control-1"), "env", *variables, "holdfast"])
            rows = old.back_up_twice(
                storage.url, "/srv/password", lambda: machines.power_off("control-1", "node-1")
            )

            control, node = machines.add(control=1, nodes=1)
            inventory = yaml.safe_load(machines.inventory.read_text())
            for group in inventory["all"]["children"].values():
                group["hosts"] = {h: v for h, v in group["hosts"].items() if h in (control, node)}
            (new_inventory := machines.directory / "new.yaml").write_text(yaml.safe_dump(inventory))
            (password := tmp_path / "password").write_text(PASSWORD)
            result = run_playbook(
                machines,
                *("restore", "-e", f"holdfast_restore_from={storage.url}"),
                *("-e", f"holdfast_restore_password_file={password}"),
                inventory=new_inventory,
            )
            assert not result.broken, result.output
            Database([*machines.entering(control), "holdfast"]).assert_has_rows(rows)
            for name in (control, node):
                text = result.output + machines.run(name, "journalctl", "--no-pager")
                assert PASSWORD not in text
                assert S3_CREDENTIALS["AWS_SECRET_ACCESS_KEY"].decode() not in text
