"""`holdfast init` adopts a cluster of `holdfast up`, and `holdfast upgrade` one of Ansible."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.system.packages import package_files
from tests.integration.ansible import released
from tests.integration.ansible.playbooks import run_playbook
from tests.integration.lifecycle import applications
from tests.machines import packages, sets
from tests.released.commits import RELEASES
from tests.support.installed_cluster import FIRST, InstalledCluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

RELEASED = RELEASES[-1]
VARIABLES = (
    "-e",
    "{holdfast_gateway_host_ports: [80, 443], holdfast_labels: {zone: a}, holdfast_max_pods: 77}",
)


def test_a_cluster_of_up_is_adopted_and_grows() -> None:
    with sets.booted(1, 1, same=True, prepared=True) as machines:
        pair = InstalledCluster(machines)
        packages.install(machines, pair.names)
        adopt_from_up(pair)


def adopt_from_up(pair: InstalledCluster) -> None:
    pair.run(FIRST, "tee", "/srv/registries.yaml", stdin="registry.example: {plain_http: true}")
    flags = ("--detach", "--pod-cidr=10.250.0.0/16", "--registries=/srv/registries.yaml")
    pair.holdfast("up", *flags)
    applications.deploy_database(pair, "node-1")
    insert = ("psql", "-h", "/tmp", "-U", "postgres", "-c", "insert into rows values (7)")
    pair.holdfast("exec", "db-0", "--", *insert)
    assert "must keep its setting name" in pair.refused("init", "--name=other")
    pair.holdfast("down")

    pair.holdfast("init")
    users = applications.ApplicationUsers(pair)
    assert users.stored_rows() == {7}
    pair.run(FIRST, "cat", "/etc/containerd/certs.d/registry.example/hosts.toml")
    assert "no cluster" in pair.holdfast("down", "--purge")
    pair.run("node-1", *pair.control_join(), "--name=second")
    pair.machines.power_off(FIRST)
    pair.machines.power_on(FIRST)
    assert users.stored_rows() == {7}
    pair.wait_until_ready()


def test_a_released_ansible_cluster_upgrades_itself_under_load(package: Path) -> None:
    bundle = released.bundle(RELEASED)
    with sets.booted(3, same=True, prepared=True) as machines:
        cluster = InstalledCluster(machines)
        released.install(machines, RELEASED, *VARIABLES)
        applications.deploy_database(cluster)
        applications.deploy_web(cluster)
        upgrade_without_ansible(cluster, package)
        ansible_goes_on(cluster, bundle, package)


def upgrade_without_ansible(cluster: InstalledCluster, package: Path) -> None:
    containers, upgrade = cluster.containers(), cluster.upgrade_to(package)
    with applications.under_load(cluster) as users:
        cluster.holdfast(*upgrade)
    assert not users.failed_writes
    assert cluster.containers() == containers
    assert cluster.holdfast("member", "list").count(package_files.read(package).release) == 3
    assert {node["status"]["capacity"]["pods"] for node in cluster.items("nodes")} == {"77"}


def ansible_goes_on(cluster: InstalledCluster, bundle: Path, package: Path) -> None:
    """The playbooks refuse to go back by accident, and agree with `init` on every unit."""
    machines, bundles = cluster.machines, dict.fromkeys(cluster.names, bundle)
    show = ("systemctl", "show", "--property=InvocationID", "holdfast-control", "holdfast-node")
    started = cluster.run(FIRST, *show)
    refused = run_playbook(machines, "site", *VARIABLES, bundles=bundles)
    assert refused.broken and "holdfast_allow_downgrade" in refused.output, refused.output
    site = run_playbook(
        machines, "site", *VARIABLES, f"-eholdfast_package={package}", bundles=bundles
    )
    assert not site.broken, site.output
    cluster.holdfast("init")
    assert cluster.run(FIRST, *show) == started
