"""A deleted replicated volume stays in the pool until it is taken back or must go."""

from __future__ import annotations

import re
from functools import partial

import pytest

from holdfast.runtime.images.builtin import DEMO
from tests.machines.light import storage_pools
from tests.support import waiting
from tests.support.cluster import HOLDFAST, Cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]

WAIT_S = 400
until = partial(waiting.until, most_s=WAIT_S, poll_s=2)
NAMESPACE = "deleted-claims"
CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %s}
spec: {storageClassName: replicated, accessModes: [%s], resources: {requests: {storage: 400Mi}}}
"""
MODES = {"block": "ReadWriteOnce", "shared": "ReadWriteMany"}
POD = """
apiVersion: v1
kind: Pod
metadata: {name: db}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: %s
      command: [sleep, "9999"]
      volumeMounts: [{name: block, mountPath: /block}, {name: shared, mountPath: /shared}]
  volumes:
    - {name: block, persistentVolumeClaim: {claimName: block}}
    - {name: shared, persistentVolumeClaim: {claimName: shared}}
"""


def test_deleted_volumes_outlive_a_restart_and_are_taken_back_or_erased(lab: Cluster) -> None:
    def run(*arguments: str, stdin: str = "") -> str:
        return lab.run(HOLDFAST, "-n", NAMESPACE, *arguments, stdin=stdin, timeout_s=WAIT_S)

    def start() -> None:
        texts = [*(CLAIM % item for item in MODES.items()), POD % DEMO]
        run("apply", "-f", "-", stdin="---".join(texts))
        run("wait", "--for=condition=Ready", "pod/db", f"--timeout={WAIT_S}s")

    def delete() -> list[str]:
        run("delete", "pod/db", "pvc/block", "pvc/shared")
        until(lambda: NAMESPACE not in run("get", "pv"), "the PersistentVolumes are gone")
        return re.findall(r"pvc-\S+", run("volume", "list"))

    def ceph(program: str, *arguments: str) -> str:
        return lab.run(program, "--conf", str(storage_pools.ceph_config(lab)), *arguments)

    def records() -> str:
        return ceph("ceph", "config-key", "dump", "holdfast/deleted/")

    def is_searched() -> bool:
        status = storage_pools.status(lab)
        return status.get("phase") == "Healthy" and not status.get("inventoryMessage")

    run("create", "namespace", NAMESPACE)
    start()
    run("exec", "db", "--", "sh", "-c", "echo 1 >/block/orders; echo 2 >/shared/orders; sync")
    names = delete()
    assert len(names) == len(MODES)

    lab.run(HOLDFAST, "down", timeout_s=WAIT_S)
    lab.run(HOLDFAST, "up", "--detach", timeout_s=WAIT_S)
    until(is_searched, "the pool works again")
    for name in names:
        run("volume", "adopt", name)
    until(lambda: NAMESPACE not in records(), "an inventory has removed the records")
    assert not storage_pools.status(lab).get("unknownVolumes")
    start()
    assert run("exec", "db", "--", "cat", "/block/orders", "/shared/orders").split() == ["1", "2"]

    run("exec", "db", "--", "sh", "-c", "yes | head -c 250000000 >/block/large; sync")
    shared = run("get", "pvc/shared", "-o", "jsonpath={.spec.volumeName}")
    assert sorted(delete()) == sorted(names)
    run("volume", "discard", shared, "--yes", f"--timeout={WAIT_S}s")
    assert "1 deleted volume" in lab.refused("storage", "disable")
    run("storage", "reserve", "90")
    until(lambda: "pvc-" not in run("volume", "list"), "the full pool has erased the other")
    contents = ceph("rbd", "namespace", "ls", "block") + records()
    assert not any(name in contents for name in names)
