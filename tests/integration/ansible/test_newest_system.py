"""Run the tutorial on the stand-in for Ubuntu 26.04, and then what else depends on its programs."""

from __future__ import annotations

import json
import shlex

import pytest

from tests.integration.ansible.tutorial import after_tutorial
from tests.machines import images

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

_CEPH = ("ceph", "--conf=/var/lib/holdfast/node/storage/ceph.conf", "--format=json")


def use_shared_claim(shell, name, script, **source):
    """Create a ReadWriteMany claim, and run a script that must succeed in its directory."""
    claim = {
        "storageClassName": "replicated",
        "accessModes": ["ReadWriteMany"],
        "resources": {"requests": {"storage": "50Mi"}},
        **source,
    }
    container = {
        "name": "main",
        "image": "localhost/holdfast-demo:1",
        "command": ["sh", "-ec", f"cd /data; {script}"],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": name}}
    pod = {"restartPolicy": "Never", "containers": [container], "volumes": [volume]}
    for kind, spec in (("PersistentVolumeClaim", claim), ("Pod", pod)):
        manifest = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        shell.run(f"echo {shlex.quote(json.dumps(manifest))} | bin/holdfast apply -f -")
    has_succeeded = "--for='jsonpath={.status.phase}=Succeeded'"
    shell.run(f"bin/holdfast wait pod/{name} {has_succeeded} --timeout=5m")


def check_the_pool(machines, shell):
    use_shared_claim(shell, "files", "echo text >a; ln a b; mkfifo c; chown 5:6 a")
    source = {"kind": "PersistentVolumeClaim", "name": "files"}
    is_same = 'grep text b; [ -p c ]; [ "$(stat -c %h:%u:%g a)" = 2:5:6 ]'
    use_shared_claim(shell, "copy", is_same, dataSource=source)
    shell.run("bin/holdfast storage rotate-keys")
    checks = json.loads(machines.run("control-1", *_CEPH, "health"))["checks"]
    assert not [code for code in checks if code.startswith("AUTH_INSECURE_SERVICE")]
    use_shared_claim(shell, "later", "echo text >a")


def test_the_tutorial_and_the_pool_work_on_the_newest_programs(tmp_path):
    with after_tutorial(tmp_path, images.STAND_IN) as (machines, shell):
        assert "uutils" in machines.run("control-1", "cp", "--version")
        assert "sudo-rs" in machines.run("control-1", "sh", "-c", "sudo --version 2>&1")
        check_the_pool(machines, shell)
