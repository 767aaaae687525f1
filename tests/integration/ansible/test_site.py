"""Install a cluster on bare machines with the `site` playbook, then break, grow and reset it.

A playbook result's `broken` is the set of machines that failed or were unreachable.
"""

from __future__ import annotations

import logging
import subprocess
import time

import pytest

from tests.integration.ansible.playbooks import (
    apply_web,
    assert_no_token_leaked,
    bundle,
    fetch_by_port_forward,
    holdfast,
    run_playbook,
)
from tests.machines import sets

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

log = logging.getLogger(__name__)
"""Logs the measurements. Run `pytest --log-cli-level=info` to see them."""

WATCH_S = 10
"""How long the pods and the Service are observed around a power loss."""
REPLICAS = 6  # Enough for both nodes to get some.

# Usage: ADDRESS SECONDS. Prints an empty line when it starts. Sends requests (0.3 s timeout) in a
# loop for that long, then prints the Unix time of the last one that failed, or 0.0 if none did.
CLIENT = """
import sys, time, urllib.request
address, failed, until = sys.argv[1], 0.0, time.time() + float(sys.argv[2])
print(flush=True)
while time.time() < until:
    try:
        urllib.request.urlopen(f"http://{address}/", timeout=0.3).read()
    except OSError:
        failed = time.time()
    time.sleep(0.02)
print(failed)
"""


def test_site_playbook_installs_a_cluster_on_bare_machines() -> None:
    bundle()  # Build and cache the bundle before the machines boot.
    with sets.booted(control=3, nodes=2) as machines:
        dry_run = run_playbook(machines, "site", "--check", "--diff")
        assert not dry_run.broken, dry_run.output
        assert '+roles: ["control"]' in dry_run.output
        assert not machines.run("control-1", "sh", "-c", "ls -d /opt/holdfast* /etc/holdfast* || :")

        # Install containerd on node-2 without a configuration file, as Ubuntu's package does.
        exclude = "echo 'path-exclude=/etc/containerd/*' >/etc/dpkg/dpkg.cfg.d/no-configuration"
        machines.run("node-2", "sh", "-c", exclude)
        result = run_playbook(machines, "site")
        assert not result.broken, result.output
        log.info("installing five machines took %.0f s", result.took_s)
        assert holdfast(machines, "get", "nodes").count(" Ready ") == 2
        assert machines.run("node-2", "readlink", "/opt/cni/bin/bridge") == "/usr/lib/cni/bridge\n"
        assert_no_token_leaked(machines, result.output)
        for member in machines.members:
            machines.run(member.name, "holdfast", "check")  # Exits with an error if a check fails.

        second_run = run_playbook(machines, "site")
        assert not any(second_run.changed.values()), second_run.output

        _check_service(machines)
        _check_power_loss(machines)
        _check_adding_a_node(machines)
        _check_reset(machines)


def _check_service(machines: sets.Machines) -> None:
    apply_web(machines)
    holdfast(machines, "scale", "deployment/web", f"--replicas={REPLICAS}")
    holdfast(machines, "rollout", "status", "deployment/web", "--timeout=60s")
    address = holdfast(machines, "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")
    for node in ("node-1", "node-2"):
        assert machines.run(node, "python3", "-c", CLIENT, address, "1").strip() == "0.0"
    # To forward a port, the node agent enters the pod's network namespace. The agent's systemd unit
    # must allow that.
    assert fetch_by_port_forward(machines, "deployment/web", 8080).startswith("web-")


def _check_power_loss(machines: sets.Machines) -> None:
    """Power off a node. The Service must keep working, and its pods move to the other node."""
    assert " node-1 " in holdfast(machines, "get", "pods", "-l", "app=web", "-o", "wide")
    address = holdfast(machines, "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")
    client_argv = [*machines.entering("node-2"), "python3", "-uc", CLIENT, address, str(WATCH_S)]
    watch = [
        "timeout",
        str(WATCH_S),
        "holdfast",
        "get",
        "pods",
        "-l",
        "app=web",
        "-w",
        "-o",
        "wide",
    ]
    with (
        subprocess.Popen(client_argv, stdout=subprocess.PIPE, text=True) as client,
        subprocess.Popen(
            [*machines.entering("control-1"), *watch], stdout=subprocess.PIPE, text=True
        ) as pods,
    ):
        assert client.stdout
        assert pods.stdout
        client.stdout.readline()
        pods.stdout.readline()
        powered_off_at = time.time()
        machines.power_off("node-1")
        ready_on_node_2 = set()
        for line in pods.stdout:
            name, ready, *_ = line.split()
            if ready == "1/1" and " node-2 " in line:
                ready_on_node_2.add(name)
            if len(ready_on_node_2) == REPLICAS:
                break
        recovery_s = time.time() - powered_off_at
        outage_s = max(0.0, float(client.stdout.read()) - powered_off_at)
    log.info("requests failed for %.1f s, pods were back in %.1f s", outage_s, recovery_s)
    assert len(ready_on_node_2) == REPLICAS


def _check_adding_a_node(machines: sets.Machines) -> None:
    """Add a machine while another one is down, and then bring that one back."""
    machines.add(nodes=1)
    grown = run_playbook(machines, "site")
    assert grown.broken == {"node-1"}, grown.output
    log.info("adding a sixth machine took %.0f s", grown.took_s)
    assert " Ready " in holdfast(machines, "get", "node/node-3")
    machines.power_on("node-1")
    holdfast(machines, "wait", "node/node-1", "--for=condition=Ready", "--timeout=60s")


def _check_reset(machines: sets.Machines) -> None:
    assert "nothing was removed" in run_playbook(machines, "reset").output
    result = run_playbook(machines, "reset", "-e", "holdfast_reset=yes")
    assert not result.broken, result.output
    for member in machines.members:
        machines.run(member.name, "dpkg", "--purge", "holdfast")  # Holdfast removes no package.
        # /var/lib/holdfast is a mount point on these machines, so it stays, but must be empty.
        find_command = (
            "find / -xdev -name '*holdfast*' -not -path /var/lib/holdfast -not -path '/var/log/*'"
        )
        list_leftovers = "ls -A /var/lib/holdfast; ip -o link | grep holdfast || :"
        assert not machines.run(member.name, "sh", "-c", f"{find_command}; {list_leftovers}")
