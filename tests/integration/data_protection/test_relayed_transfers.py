"""Backups and restores through the leader, beside prunes, locks, damage and broken streams."""

import contextlib
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restic import layout, process
from holdfast.api.objects import conditions
from holdfast.control.registry import Intent, IntentVerb
from tests.features.backups.restic_files import create_repository, lock_exclusively
from tests.integration.data_protection.backup_site import PASSWORD, backup_site, eventually
from tests.integration.data_protection.storage_servers import Storage, s3_server, sftp_server
from tests.support.objects import deployment

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

SECRET = {"password": PASSWORD.encode()}


def directory_storage(tmp_path, version=2):
    url = str(tmp_path / "repository")
    create_repository(layout.objects_access(url, SECRET))
    create_repository(layout.volumes_access(url, SECRET, "default"), version)
    return Storage(url, {})


@pytest.fixture
async def site(tmp_path):
    async with backup_site(tmp_path, directory_storage(tmp_path)) as site:
        yield site


@pytest.fixture(params=["directory", "version-1", "sftp", "s3", "s3-token"])
def storage(request, tmp_path):
    if request.param == "sftp":
        with sftp_server(tmp_path / "server") as storage:
            yield storage
    elif request.param.startswith("s3"):
        with s3_server(tmp_path / "server", temporary=request.param == "s3-token") as storage:
            yield storage
    else:
        yield directory_storage(tmp_path, 1 if request.param == "version-1" else 2)


def damage(pack):
    with pack.open("r+b") as file:
        file.seek(5000)
        file.write(bytes(16))


async def test_a_node_saves_and_restores_without_credentials(storage, tmp_path):
    async with backup_site(tmp_path, storage) as site:
        files = {"large": site.write_file("large", 20 << 20)}
        first = await site.back_up("first", retrySeconds=0)
        assert await site.restore(first) == files
        files["small"] = site.write_file("small", 100)
        second = await site.back_up("second")
        assert await site.restore(second) == files
        assert second.status.volumes[0].addedBytes < 10_000 < first.status.volumes[0].addedBytes
        await site.check()

        sent = b"".join(ticket.SerializeToString() for ticket in site.streams.tickets)
        secrets = (site.access.password.encode(), storage.url.encode(), *site.secret.values())
        assert not [secret for secret in secrets if secret in sent]
        passwords = {
            layout.task_access(ticket.volume_task).password for ticket in site.streams.tickets
        }
        assert len(passwords) == 4
        assert not list(site.context.work_dir.iterdir())


async def test_transfers_survive_a_broken_stream(site):
    files = {"file": site.write_file("file", 8 << 20)}
    site.streams.breaks.append(80)
    backup = await site.back_up("first")
    assert len(site.streams.tickets) == 2
    site.streams.breaks.append(80)
    with pytest.raises(ApiError) as broken:
        await site.restore(backup)
    assert broken.value.reason is Reason.UNAVAILABLE
    assert await site.restore(backup) == files
    await site.check()


@pytest.mark.parametrize("harm", [damage, Path.unlink])
async def test_the_backup_after_damage_is_readable_and_repairs_the_others(site, harm):
    files = {name: site.write_file(name, 1 << 20) for name in "abc"}
    first = await site.back_up("first")
    await site.back_up("shares-the-damage")
    harm(site.packs()[-1])
    with pytest.raises(ApiError, match="damaged"):
        await site.verify("first")
    with pytest.raises(ApiError):
        await site.restore(first)

    assert backups.is_good(await site.back_up("next"))
    await site.verify("next")
    await site.restic.prune()
    await site.check()
    assert await site.restore(first) == files


async def test_a_backup_that_finds_its_parents_data_lost_does_not_look_good(site):
    files = {name: site.write_file(name, 1 << 20) for name in "ab"}
    await site.back_up("first")
    (site.volume / "a").unlink()
    await site.back_up("parent")
    site.packs()[-1].unlink()
    # Only this file is sent again, and the other one's blobs are taken from the parent.
    site.write_file("a", 1 << 20)
    assert not backups.is_good(await site.back_up("incomplete", retrySeconds=0))
    assert await site.restore(await site.back_up("next")) == files


async def test_a_prune_beside_a_read_is_not_damage(site):
    for number in range(40):
        site.write_file(f"file-{number:02}", 400 << 10)
    first = await site.back_up("first")
    for path in sorted(site.volume.iterdir())[::2]:
        path.unlink()
    snapshot = (await site.back_up("second")).status.volumes[0].snapshot
    expected = b"".join([chunk async for chunk in site.restic.dump(snapshot, "/")])

    async with contextlib.aclosing(site.restic.dump(snapshot, "/")) as reading:
        start = await anext(reading)
        await site.restic.forget([first.status.volumes[0].snapshot])
        await site.restic.prune()
        assert start + b"".join([chunk async for chunk in reading]) == expected


async def test_a_stale_lock_blocks_no_backup_and_a_live_one_is_kept(site):
    lock_exclusively(layout.objects_access(site.url, SECRET), age_s=660)
    lock_exclusively(site.access, age_s=660)
    assert backups.is_good(await site.back_up("first", retrySeconds=0))
    lock_exclusively(site.access, age_s=200)
    assert "is locked" in (await site.back_up("second", retrySeconds=0)).status.message


async def test_the_lock_of_a_lost_leader_is_removed(site):
    def set_host(repository):
        repository.status.pruningHost = "lost"

    def confirm(backup):
        backup.metadata.annotations[backups.DELETE_DATA] = "true"

    await site.back_up("first")
    lock_exclusively(site.access, age_s=0, host="lost")
    site.ahead_s -= 1000
    await site.world.change(backups.REPOSITORIES, "main", set_host, "status")
    await site.world.change(backups.BACKUPS, "first", confirm)
    await site.world.do(Intent(IntentVerb.DELETE, backups.BACKUPS, "", "first"))
    site.ahead_s += 1100
    assert backups.is_good(await site.back_up("second"))
    await eventually(lambda: not site.get(backups.BACKUPS, "first"))


async def test_a_backup_names_the_volumes_that_it_leaves_out(site):
    workload = deployment(replicas=0)
    workload["spec"]["template"]["spec"]["volumes"] = [
        {"name": "uploads", "hostPath": {"path": "/srv/uploads"}},
        {"name": "journal", "emptyDir": {}},
        {"name": "shared", "nfs": {"server": "files", "path": "/shared"}},
        {"name": "settings", "configMap": {"name": "settings"}},
    ]
    await site.world.create("deployments.apps", workload)
    backup = await site.back_up("first")
    assert "uploads" in str(backup.status)
    assert backups.omissions(backup) == [
        'the hostPath volume "uploads" (/srv/uploads) of Deployment default/web',
        'the emptyDir volume "journal" of Deployment default/web',
        'the nfs volume "shared" (/shared) of Deployment default/web',
    ]
    assert [item.path for item in backups.unsaved_paths(backup)] == ["/srv/uploads", "/shared"]
    assert conditions.condition(backup.status.conditions, "Complete").reason == "Incomplete"


@pytest.mark.parametrize("group_bits", [0, 0o040])
def test_the_group_may_read_new_sftp_files_if_it_may_read_the_config(tmp_path, group_bits):
    program = (  # ssh ends only with the process that has started it.
        "import sys; from holdfast.control.features.backups.relay.sftp import SftpBackend, layout;"
        "SftpBackend(sys.argv[1], layout.sftp_server(sys.argv[1])).save('index/new', b'data')"
    )
    with sftp_server(tmp_path / "server") as storage:
        access = layout.objects_access(storage.url, SECRET | storage.credentials)
        root = tmp_path / "server/backups/objects"
        root.mkdir(parents=True)
        (root / "config").touch()
        (root / "config").chmod(0o600 | group_bits)
        process.write_credentials(access, tmp_path)
        subprocess.run([sys.executable, "-c", program, access.url], cwd=tmp_path, check=True)
    assert (root / "index/new").stat().st_mode & 0o047 == group_bits
