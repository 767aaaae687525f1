"""The restic library against a directory, an SFTP server and an S3 server."""

import asyncio
import contextlib
import os

import psutil
import pytest

from holdfast.api.features.backups.restic import layout
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.features.backups.restic.repository import Restic
from tests.integration.data_protection.storage_servers import Storage, s3_server, sftp_server
from tests.support.ports import free_ports

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module", params=["directory", "sftp", "s3"])
def storage(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp(request.param) / "server"
    if request.param == "directory":
        yield Storage(str(directory), {})
    else:
        with {"sftp": sftp_server, "s3": s3_server}[request.param](directory) as storage:
            yield storage


def open_repository(url, credentials, work_dir, password=b"correct horse"):
    return Restic(layout.objects_access(url, {"password": password, **credentials}), work_dir)


async def stream(*chunks):
    for chunk in chunks:
        yield chunk


async def cause_of(call):
    with pytest.raises(ResticError) as failure:
        await call
    assert "\n" not in failure.value.message
    return failure.value.cause


async def test_the_life_of_a_repository(storage, tmp_path):
    restic = open_repository(*storage, tmp_path)
    assert await cause_of(restic.config_id()) is ResticCause.NO_REPOSITORY
    await restic.init()
    assert await cause_of(restic.init()) is ResticCause.EXISTS
    other = open_repository(*storage, tmp_path, b"second")
    assert await cause_of(other.config_id()) is ResticCause.WRONG_PASSWORD

    data = os.urandom(3 << 20)
    saved = await restic.backup_stream(stream(data, b"end"), "a.tar", host="h", tags=["x=1", "y"])
    (listed,) = await restic.snapshots(["x=1", "y"])
    assert (listed.id, listed.host, listed.tags) == (saved.id, "h", ("x=1", "y"))
    assert b"".join([chunk async for chunk in restic.dump(saved.id, "/a.tar")]) == data + b"end"
    await restic.read_all(saved.id)

    await restic.forget([saved.id])
    await restic.forget([saved.id])
    await restic.prune()
    await restic.check()
    assert await restic.snapshots() == []
    assert await cause_of(restic.read_all(saved.id)) is ResticCause.NO_SNAPSHOT
    assert not list(tmp_path.glob("run-*"))


async def test_a_stream_that_fails_is_not_saved_and_no_argument_has_a_secret(storage, tmp_path):
    restic = open_repository(storage.url + "-2", storage.credentials, tmp_path)
    await restic.init()
    arguments = []

    async def failing():
        yield bytes(8 << 20)
        for child in psutil.Process().children(recursive=True):
            with contextlib.suppress(psutil.Error):
                arguments.extend(child.cmdline())
        raise LookupError

    with pytest.raises(LookupError):
        await restic.backup_stream(failing(), "a.tar", host="h", tags=[])
    assert await restic.snapshots() == []
    assert "--stdin" in arguments
    assert not [word for word in arguments if "horse" in word or "s3-secret" in word]


async def test_wrong_credentials_and_a_dead_server_are_named(storage, tmp_path):
    if not storage.credentials:
        (tmp_path / "file").touch()
        restic = open_repository(str(tmp_path / "file"), {}, tmp_path)
        with pytest.raises(ResticError, match="not a directory"):
            await restic.init()
        return
    key = "known_hosts" if storage.url.startswith("sftp") else "AWS_SECRET_ACCESS_KEY"
    denied = open_repository(storage.url, {**storage.credentials, key: b"wrong"}, tmp_path)
    host, _, rest = storage.url.rpartition(":")
    dead_url = f"{host}:{free_ports(1)[0]}/{rest.partition('/')[2]}"
    dead = open_repository(dead_url, storage.credentials, tmp_path)
    assert await cause_of(dead.config_id()) is ResticCause.UNREACHABLE
    for _ in range(3):  # On a busy machine, restic often exits before it passes ssh's message on.
        causes = await asyncio.gather(*(cause_of(denied.config_id()) for _ in range(8)))
        assert set(causes) == {ResticCause.ACCESS_DENIED}
