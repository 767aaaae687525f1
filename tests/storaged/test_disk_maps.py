"""A detach waits until each running disk has the map with the new blocklist."""

from __future__ import annotations

import json

import pytest

from holdfast.storaged.ceph.user import CephUser
from holdfast.storaged.csi import fencing


@pytest.mark.parametrize("spelling", [int, str], ids=["ceph-16", "ceph-20"])
async def test_a_disk_is_asked_until_it_has_the_map(tmp_path, monkeypatch, spelling):
    epochs = {1: [9, 10]}

    async def query(_user, _prefix):
        return {"epoch": 10, "osds": [{"osd": 0, "up": 0}, {"osd": 1, "up": 1}]}

    async def ask_disk(_user, number, prefix):
        if prefix != "status":
            return b""
        return json.dumps({"newest_map": spelling(epochs[number].pop(0))}).encode()

    monkeypatch.setattr(CephUser, "query", query)
    monkeypatch.setattr(CephUser, "ask_disk", ask_disk)
    await fencing.wait_for_disks(CephUser("admin", tmp_path / "ceph.conf"))
    assert epochs == {1: []}
