"""Test the maintenance playbooks on one cluster.

The cluster is upgraded from the first release under load. Then its certificates are rotated, a dead
machine is removed, and a backup is restored on a new machine. A playbook result's `broken` is the
set of machines that failed or were unreachable.
"""

from __future__ import annotations

import contextlib
import json
import logging
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.integration.ansible import released
from tests.integration.ansible.playbooks import (
    apply_web,
    assert_no_token_leaked,
    bundle,
    holdfast,
    run_playbook,
)
from tests.machines import sets
from tests.released.commits import RELEASES

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

CLIENTS = Path(__file__).with_name("clients.py")

log = logging.getLogger(__name__)


def test_upgrade_rotate_remove_and_restore(tmp_path: Path) -> None:
    released.bundle(RELEASES[-1])
    new = bundle()
    # With `same=True`, each control machine is also a worker node.
    with sets.booted(control=3, same=True) as machines:
        released.install(machines, RELEASES[-1])
        address = _deploy_service(machines)
        with _client_traffic(machines, address) as report:
            upgraded = run_playbook(machines, "upgrade", "-e", f"holdfast_bundle={new}")
        assert not upgraded.broken, upgraded.output
        _assert_no_client_failed(machines, report)
        assert holdfast(machines, "get", "nodes").count(" v0.5.0") == 0

        _check_rotation(machines)
        _check_lost_store(machines)
        _check_remove_and_restore(machines, tmp_path / "cluster.backup")


def _deploy_service(machines: sets.Machines) -> str:
    """Deploy a Service with a pod on each machine, and return its address."""
    apply_web(machines)
    holdfast(machines, "rollout", "status", "deployment/web", "--timeout=100s")
    return holdfast(machines, "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")


@contextlib.contextmanager
def _client_traffic(machines: sets.Machines, address: str) -> Iterator[dict[str, object]]:
    """Run `clients.py` with the installed release while the block runs.

    The yielded dictionary is filled with the script's report when the block ends.
    """
    release = Path(machines.run("control-1", "readlink", "-f", "/opt/holdfast/current").strip())
    machines.run("control-1", "sh", "-c", f"cat >/srv/clients.py <<'E'\n{CLIENTS.read_text()}\nE")
    command = [str(release / "bin/python3"), "/srv/clients.py", address]
    report: dict[str, object] = {}
    with subprocess.Popen(
        [*machines.entering("control-1"), *command],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    ) as traffic:  # fmt: skip
        try:
            yield report
        finally:
            stdout, _ = traffic.communicate("")
        report.update(json.loads(stdout))


def _assert_no_client_failed(machines: sets.Machines, report: dict[str, object]) -> None:
    log.info("%s writes and %s requests during the upgrade", report["written"], report["asked"])
    assert report["failed"] == []
    names = holdfast(machines, "get", "configmaps", "-o", "name").split()
    existing = {name.rpartition("/")[2] for name in names}
    assert {f"w-{number}" for number in range(1, int(str(report["written"])) + 1)} <= existing


def _check_rotation(machines: sets.Machines) -> None:
    """Rotate credentials: old kubeconfigs and tokens stop working, pods stay, no token leaks."""
    old_kubeconfig = machines.run("control-1", "cat", "/var/lib/holdfast/admin.kubeconfig")
    machines.run("control-1", "sh", "-c", f"umask 77; cat >/srv/old <<'E'\n{old_kubeconfig}\nE")
    holdfast(machines, "token", "create")
    get_uids = ("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}")
    before = holdfast(machines, *get_uids)
    rotated = run_playbook(machines, "rotate")
    assert not rotated.broken, rotated.output
    assert holdfast(machines, *get_uids) == before
    assert holdfast(machines, "get", "nodes").count(" Ready ") == 3
    assert len(holdfast(machines, "token", "list").splitlines()) == 1
    use_old_kubeconfig = "holdfast --kubeconfig /srv/old get nodes 2>&1 || :"
    assert "was revoked" in machines.run("control-1", "sh", "-c", use_old_kubeconfig)
    assert_no_token_leaked(machines, rotated.output)


def _check_lost_store(machines: sets.Machines) -> None:
    """A control node that has lost its data joins again, as a new member."""
    machines.run("control-2", "systemctl", "stop", "holdfast-control")
    machines.run("control-2", "rm", "-r", "/var/lib/holdfast/control")
    repaired = run_playbook(machines, "site")
    assert not repaired.broken, repaired.output
    assert holdfast(machines, "member", "list").count("voter") == 2
    holdfast(machines, "member", "wait")


def _check_remove_and_restore(machines: sets.Machines, backup: Path) -> None:
    """Remove a dead machine, then restore a backup of the cluster on a new machine."""
    # A new leader keeps the old one's node Ready for 10 s, so the playbook begins before that ends.
    holdfast(machines, "member", "transfer", "control-3")
    machines.power_off("control-3")
    removed = run_playbook(machines, "remove", "-e", "holdfast_remove=control-3")
    assert not removed.broken, removed.output
    assert "control-3" not in holdfast(machines, "member", "list")
    assert "control-3" not in holdfast(machines, "get", "nodes")

    get_all = ("get", "configmaps,secrets,services,deployments", "-A", "-o", "name")
    saved = run_playbook(machines, "backup", "-e", f"holdfast_backup={backup}")
    assert not saved.broken, saved.output
    assert backup.stat().st_mode & 0o777 == 0o600
    before = holdfast(machines, *get_all)

    (new_machine,) = machines.add(control=1, same=True)
    inventory = yaml.safe_load(machines.inventory.read_text())
    for group in inventory["all"]["children"].values():
        group["hosts"] = {new_machine: {}}
    other_file = machines.directory / "other.yaml"
    other_file.write_text(yaml.safe_dump(inventory))
    restored = run_playbook(
        machines, "restore", "-e", f"holdfast_backup={backup}", inventory=other_file
    )
    assert not restored.broken, restored.output
    assert machines.run(new_machine, "holdfast", *get_all) == before
