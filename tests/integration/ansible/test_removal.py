"""One table of the reasons not to remove a machine, against `holdfast leave` and remove.yml."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import NamedTuple

import pytest

from tests.integration.ansible.playbooks import play, run_playbook
from tests.integration.lifecycle.traces import traces
from tests.machines import sets
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(2400)]

NODE = "node-1"
WRITER = f"""
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: writer}}
spec:
  selector: {{matchLabels: {{app: writer}}}}
  template:
    metadata: {{labels: {{app: writer}}}}
    spec:
      nodeSelector: {{kubernetes.io/hostname: {NODE}}}
      terminationGracePeriodSeconds: 1
      containers:
      - name: writer
        image: localhost/holdfast-demo:1
        volumeMounts: [{{name: data, mountPath: /data}}]
  volumeClaimTemplates:
  - metadata: {{name: data}}
    spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Mi}}}}}}
"""


@contextlib.contextmanager
def local_data(cluster: InstalledCluster) -> Iterator[None]:
    cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=3m", stdin=WRITER)
    cluster.holdfast("exec", "writer-0", "--", "touch", "/data/only-copy")
    yield
    undrained = run_playbook(cluster.machines, "remove", _removing(NODE), "-eholdfast_drain=false")
    assert "-e holdfast_delete_data=true" in undrained.output, undrained.output
    cluster.holdfast("exec", "writer-0", "--", "ls", "/data/only-copy")


@contextlib.contextmanager
def paused(cluster: InstalledCluster, name: str) -> Iterator[None]:
    cluster.machines.pause(name)
    cluster.holdfast("wait", "--for=condition=Ready=Unknown", f"node/{name}", "--timeout=3m")
    yield
    cluster.machines.resume(name)
    cluster.wait_until_ready()


@contextlib.contextmanager
def pool(cluster: InstalledCluster) -> Iterator[None]:
    disks = (f"control-{number}=2Gi" for number in (1, 2, 3))
    cluster.holdfast("storage", "enable", *disks)
    yield
    cluster.holdfast("storage", "disable")


@contextlib.contextmanager
def one_control_node(cluster: InstalledCluster) -> Iterator[None]:
    """Follow the advice of the earlier refusals, but leave the machines in the inventory."""
    others = cluster.names[1:]
    play(cluster.machines, "remove", _removing(*others), "-eholdfast_delete_data=true")
    assert not any(traces(cluster, name) for name in others)
    until(lambda: len(cluster.items("nodes")) == 1, "one Node", WAIT_S)
    yield


class RefusedRemoval(NamedTuple):
    situation: Callable[[InstalledCluster], contextlib.AbstractContextManager[None]]
    machine: str
    reason: str
    is_dead: bool = False


REFUSALS = (
    RefusedRemoval(local_data, NODE, "holds the data of the claims default/data-writer-0"),
    RefusedRemoval(lambda cluster: paused(cluster, NODE), NODE, "holds the data", is_dead=True),
    RefusedRemoval(lambda cluster: paused(cluster, "control-3"), "control-2", "have no quorum"),
    RefusedRemoval(pool, "control-2", "has a disk of the storage pool"),
    RefusedRemoval(one_control_node, FIRST, "is the last control node"),
)
"""Each situation builds on the previous ones."""


def _removing(*names: str) -> str:
    return f"-eholdfast_remove={','.join(names)}"


def _state(cluster: InstalledCluster) -> object:
    nodes = {n["metadata"]["uid"]: n["spec"].get("unschedulable") for n in cluster.items("nodes")}
    return nodes, cluster.holdfast("member", "list").count("\n"), cluster.containers()


def _check_lost_login(cluster: InstalledCluster) -> None:
    """A running machine does not count as dead because Ansible cannot reach it."""
    before, variables = _state(cluster), cluster.machines.directory / f"host_vars/{NODE}.yml"
    variables.parent.mkdir(exist_ok=True)
    variables.write_text("ansible_port: 2222")
    result = run_playbook(cluster.machines, "remove", _removing(NODE))
    variables.unlink()
    assert result.broken and f"{NODE} is running" in result.output, result.output
    assert _state(cluster) == before


def test_the_command_and_the_playbook_refuse_alike() -> None:
    with sets.booted(3, 1, same=True, prepared=True, storage=True) as machines:
        cluster = InstalledCluster(machines)
        play(machines, "site")
        _check_lost_login(cluster)
        for situation, name, reason, is_dead in REFUSALS:
            with situation(cluster):
                before = _state(cluster)
                flags, where = (("--dead", name), FIRST) if is_dead else ((), name)
                assert reason in cluster.refused("leave", *flags, on=where)
                for mode in (("--check",), ()):
                    result = run_playbook(machines, "remove", _removing(name), *mode)
                    assert result.broken and reason in result.output, result.output
                assert _state(cluster) == before, reason
