"""Back up a volume under the systemd units, and restore it on a new machine with one command."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from tests.integration.ansible.playbooks import bundle, holdfast, run_playbook
from tests.machines import sets
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

OLD, NEW = "control-1", "control-2"
PASSWORD = "correct-horse-battery"
MANIFEST = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: app}
spec:
  containers:
    - name: app
      image: localhost/holdfast-demo:1
      volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


def _write_inventory(machines: sets.Machines) -> Path:
    inventory = yaml.safe_load(machines.inventory.read_text())
    inventory["all"]["vars"]["holdfast_backup_directories"] = ["/srv"]
    for name, host in (("old", OLD), ("new", NEW)):
        inventory["all"]["children"][f"holdfast_cluster_{name}"] = {"hosts": {host: {}}}
    path = machines.directory / "clusters.yaml"
    path.write_text(yaml.safe_dump(inventory))
    return path


def test_one_command_restores_from_a_repository() -> None:
    bundle()  # Build and cache the bundle before the machines boot.
    with sets.booted(control=2, same=True) as machines:
        inventory = _write_inventory(machines)
        result = run_playbook(machines, "site", "-e", "holdfast_cluster=old", inventory=inventory)
        assert not result.broken, result.output

        password = machines.directory / "password"
        password.write_text(PASSWORD)
        files = {
            "--ssh-key-file": machines.directory / "id_ed25519",
            "--known-hosts-file": machines.directory / "known_hosts",
        }
        copies = {"manifest": MANIFEST, "password": PASSWORD}
        copies |= {path.name: path.read_text() for path in files.values()}
        for name, text in copies.items():
            machines.run(OLD, "sh", "-c", f"cat >/srv/{name} <<'END'\n{text}\nEND")
        holdfast(machines, "apply", "-f", "/srv/manifest", "--wait")
        holdfast(machines, "exec", "app", "--", "sh", "-c", "echo kept >/data/file")

        # The new machine's SSH server holds the repository that outlives the old machine.
        url = f"sftp:admin@{machines.members[1].address}:/home/admin/backups"
        sftp_flags = [f"{flag}=/srv/{path.name}" for flag, path in files.items()]
        for name, place, flags in (("local", "/srv/backups", []), ("remote", url, sftp_flags)):
            add = ("backup", "repository", "add", name, place, "--password-file=/srv/password")
            holdfast(machines, *add, *flags)
            holdfast(machines, "backup", "create", "--repository", name)
        machines.power_off(OLD)

        variables = {
            "holdfast_cluster": "new",
            "holdfast_restore_from": url,
            "holdfast_restore_password_file": str(password),
            "holdfast_restore_files": {flag: str(path) for flag, path in files.items()},
        }
        restore = ("restore", "-e", json.dumps(variables))
        result = run_playbook(machines, *restore, inventory=inventory)
        assert not result.broken, result.output
        assert PASSWORD not in result.output + machines.run(NEW, "journalctl", "--no-pager")
        read = ("sh", "-c", "holdfast exec app -- cat /data/file || true")
        until(lambda: machines.run(NEW, *read) == "kept\n", "the restored file")
        assert "does not overwrite" in run_playbook(machines, *restore, inventory=inventory).output
