"""Install two clusters from one inventory, on two networks, and federate them."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from tests.integration.ansible.playbooks import assert_no_token_leaked, bundle, run_playbook
from tests.machines import sets
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

HOSTS = {"east": "control-1", "west": "control-2"}


def _write_inventory(machines: sets.Machines) -> Path:
    inventory = yaml.safe_load(machines.inventory.read_text())
    for number, (name, host) in enumerate(HOSTS.items(), 1):
        variables = {
            "holdfast_pod_cidr": f"172.{20 + number}.0.0/16",
            "holdfast_service_cidr": f"172.{24 + number}.0.0/16",
            "holdfast_member_labels": {"region": name},
            "holdfast_backup_directories": ["/srv"],
        }
        group = {"hosts": {host: {}}, "vars": variables}
        inventory["all"]["children"][f"holdfast_cluster_{name}"] = group
    path = machines.directory / "clusters.yaml"
    path.write_text(yaml.safe_dump(inventory))
    return path


def test_two_clusters_are_installed_and_federated() -> None:
    bundle()  # Build and cache the bundle before the machines boot.
    with sets.booted(control=2, same=True, networks=2) as machines:
        inventory = _write_inventory(machines)
        unchosen = run_playbook(machines, "site", inventory=inventory)
        assert "several clusters (east, west)" in unchosen.output
        for name, host in HOSTS.items():
            choice = ("-e", f"holdfast_cluster={name}")
            result = run_playbook(machines, "site", *choice, inventory=inventory)
            assert not result.broken, result.output
            assert result.changed.keys() == {"localhost", host}
            assert (machines.directory / f"{name}.kubeconfig").exists()
            machines.run(host, "which", "restic", "rsync", "ssh")

        result = run_playbook(machines, "federate", inventory=inventory)
        assert not result.broken, result.output
        assert_no_token_leaked(machines, result.output)
        assert "region=west" in machines.run("control-1", "holdfast", "federation", "list")
        for host in HOSTS.values():
            until(lambda h=host: "holdfast-peers" in machines.run(h, "ip", "route"), "the tunnel")

        again = run_playbook(machines, "federate", inventory=inventory)
        assert not again.broken and not any(again.changed.values()), again.output
