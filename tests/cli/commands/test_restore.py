"""The flags of `holdfast restore`, and how it writes a plan's objects to a real control node."""

import asyncio

import pytest
import yaml

from holdfast.api import codec, kinds, kubeconfig
from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.bulk import lookups
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.client import Client
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.choice import RestoreSources
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.features.backups.restore.runner import RestoreRunner
from holdfast.cli.features.backups.restore import carry_out
from holdfast.cli.features.backups.restore_checks import backup_warnings

POD_SPEC = "{restartPolicy: Never, containers: [{name: main, image: busybox}]}"


def restore(cluster, text, client_class=Client, write=None):
    """Restore the objects of a manifest into the cluster's namespace, and return the outcome."""
    objects = {}
    for tree in yaml.safe_load_all(text):
        name = tree["metadata"]["name"]
        tree["metadata"]["uid"] = f"old-{name}"
        resource = kinds.by_kind(tree["apiVersion"], tree["kind"]).resource
        objects[BulkKey(resource, cluster.namespace, name)] = tree
    prepared = plan.prepare(BackupContents("nightly", objects, {}), RestoreScope())

    async def run():
        async with client_class.connect(kubeconfig.load([cluster.kubeconfig], None)) as client:
            messages = await lookups.get_existing(client, objects)
            existing = {key: codec.to_json(message) for key, message in messages.items()}
            decided = plan.decide(prepared, RestoreScope(), existing, ())
            return await (write(client, decided) if write else RestoreRunner(client, decided).run())

    return asyncio.run(run())


def field(cluster, name, path):
    return cluster.run("get", name, "-o", f"jsonpath={{{path}}}")


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("", "name a backup"),
        ("b --schedule s", "either BACKUP or --schedule"),
        ("b --to-namespace copy", "needs exactly one namespace"),
        ("b -n a --to-namespace Copy", '"Copy" is invalid'),
        ("b --source-cluster c", "either BACKUP or --source-cluster"),
        ("b --replace-data --reuse-volumes", "either --replace-data or"),
        ("b -n a --as-replacement", "needs --to-namespace"),
        ("b --to-claim copy", "needs --claim"),
        ("b --or-earlier", "needs --only"),
        ("b --only secret/", "must be TYPE or TYPE/NAME"),
        ("b --only sekret/a", "must be TYPE or TYPE/NAME"),
        ("b --only secret --claim a", "either --only or --claim"),
        ("b --storage-class fast", "OLD=NEW"),
        ("b --password-file f", "need --from"),
        ("--from /backups", "needs --password-file"),
    ],
)
def test_contradictory_flags_are_refused(local_cluster, arguments, error):
    assert error in local_cluster.attempt("restore", *arguments.split()).err


def test_a_missing_backup_is_named(local_cluster):
    assert '"absent" not found' in local_cluster.refused("restore", "absent")
    assert "use `holdfast backup restore`" in local_cluster.refused("restore", __file__)


@pytest.mark.parametrize(
    ("content", "error"),
    [(b"\n", "is empty"), (b"\x80", "cannot be read: line 1: this is not UTF-8")],
)
def test_an_unusable_password_file_is_named(local_cluster, tmp_path, content, error):
    (path := tmp_path / "password").write_bytes(content)
    result = local_cluster.attempt("restore", "--from=/backups", f"--password-file={path}")
    assert f"--password-file {path} {error}" in result.err


def test_only_the_restored_namespaces_claims_give_warnings():
    backup = Backup()
    for namespace in ("shop", "other"):
        backup.status.volumes.add(namespace=namespace, claim="data", warning="files changed")
    assert len(backup_warnings(RestoreSources(backup), RestoreScope())) == 2
    (warning,) = backup_warnings(RestoreSources(backup), RestoreScope({"shop": "copy"}))
    assert "shop/data" in warning


def test_only_a_service_without_a_restored_workload_gives_a_warning(local_cluster):
    text = f"""
apiVersion: v1
kind: Pod
metadata: {{name: web, labels: {{app: web}}}}
spec: {POD_SPEC}"""
    for name in ("web", "orphan"):
        spec = f"{{selector: {{app: {name}}}, ports: [{{port: 80}}]}}"
        text += f"\n---\napiVersion: v1\nkind: Service\nmetadata: {{name: {name}}}\nspec: {spec}"
    warnings = []

    async def write(client, decided):
        client.warned = warnings.append
        await carry_out(client, decided, waits=False, timeout_s=0)

    restore(local_cluster, text, write=write)
    (warning,) = warnings
    assert "app=orphan" in warning


def test_a_service_whose_addresses_are_taken_gets_new_ones(local_cluster):
    local_cluster.run("create", "service", "nodeport", "first", "--tcp=80")
    address = field(local_cluster, "service/first", ".spec.clusterIP")
    port = field(local_cluster, "service/first", ".spec.ports[0].nodePort")
    spec = f"{{type: NodePort, clusterIP: {address}, ports: [{{port: 80, nodePort: {port}}}]}}"
    text = f"{{apiVersion: v1, kind: Service, metadata: {{name: second}}, spec: {spec}}}"
    outcome = restore(local_cluster, text)
    assert (len(outcome.written), len(outcome.notes)) == (1, 1), outcome
    assert field(local_cluster, "service/second", ".spec.clusterIP") != address


def test_a_finished_job_is_finished_again_and_owns_what_it_owned(local_cluster):
    text = f"""
apiVersion: batch/v1
kind: Job
metadata: {{name: migrate}}
spec: {{template: {{spec: {POD_SPEC}}}}}
status:
  succeeded: 1
  startTime: "2026-01-01T00:00:00Z"
  completionTime: "2026-01-01T00:01:00Z"
  conditions: [{{type: SuccessCriteriaMet, status: "True"}}, {{type: Complete, status: "True"}}]
---
apiVersion: v1
kind: Secret
metadata:
  name: result
  ownerReferences: [{{apiVersion: batch/v1, kind: Job, name: migrate, uid: old-migrate}}]
"""
    for written in (2, 0):
        outcome = restore(local_cluster, text)
        assert (len(outcome.written), outcome.failures) == (written, {})
    assert field(local_cluster, "job/migrate", ".status.succeeded") == "1"
    assert "migrate" not in local_cluster.run("get", "pods", "-o", "name")
    owner = field(local_cluster, "secret/result", ".metadata.ownerReferences[*].uid")
    assert owner == field(local_cluster, "job/migrate", ".metadata.uid")


def test_no_workload_starts_if_a_claim_is_rejected(local_cluster):
    text = f"""
{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: invalid}}, spec: {{}}}}
---
{{apiVersion: v1, kind: Pod, metadata: {{name: reader}}, spec: {POD_SPEC}}}
"""
    outcome = restore(local_cluster, text)
    assert not outcome.written
    assert "held back" in outcome.failures["pods", local_cluster.namespace, "reader"]


def test_a_server_side_apply_continues_after_a_restore(local_cluster):
    text = "{apiVersion: v1, kind: ConfigMap, metadata: {name: applied}, data: {color: red}}"
    local_cluster.run("apply", "--server-side", "-f-", stdin=text)
    local_cluster.run("label", "configmap/applied", "a=b")
    saved = local_cluster.run("get", "configmap/applied", "-oyaml", "--show-managed-fields")
    local_cluster.run("delete", "configmap/applied")
    assert not restore(local_cluster, saved).failures
    local_cluster.run("apply", "--server-side", "-f-", stdin=text.replace("red", "blue"))


def test_a_restore_outlasts_the_writes_that_bind_a_new_claim(local_cluster):
    writes = list(range(7))

    class OvertakenClient(Client):
        """A client before whose updates somebody else changes the object, as controllers do."""

        async def update(self, resource, message, **options):
            if writes:
                patch = b'{"metadata": {"labels": {"write": "%d"}}}' % writes.pop()
                await self.patch(resource, "busy", local_cluster.namespace, "merge", patch)
            return await super().update(resource, message, **options)

    text = "{apiVersion: v1, kind: ConfigMap, metadata: {name: busy}, data: {color: red}}"
    local_cluster.run("apply", "--server-side", "-f-", stdin=text)
    saved = local_cluster.run("get", "configmap/busy", "-oyaml", "--show-managed-fields")
    local_cluster.run("delete", "configmap/busy")
    assert not restore(local_cluster, saved, OvertakenClient).failures
    assert not writes
