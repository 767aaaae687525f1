"""Test waiting for a path, with the kernel's inotify."""

import asyncio

from holdfast.system.files import inotify


async def test_wait_follows_parents_that_appear_and_vanish(tmp_path):
    parent = tmp_path / "gateway"
    marker = parent / "credentials" / "tls.crt"
    waiting = asyncio.create_task(inotify.wait_for_path(marker))
    for change in (
        parent.mkdir,
        parent.rmdir,
        parent.mkdir,
        lambda: parent.rename(tmp_path / "old"),
        lambda: marker.parent.mkdir(parents=True),
        marker.with_name("tls.key").touch,
        marker.touch,
    ):
        await asyncio.sleep(0.01)
        assert not waiting.done()
        change()
    await asyncio.wait_for(waiting, 30)
