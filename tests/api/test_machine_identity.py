"""Test how a machine tells whether it was booted from a copy of a node's disk."""

from __future__ import annotations

import asyncio

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.local import machine_identity
from holdfast.api.local.machine_identity import MachineIdentity, MachineMatch
from holdfast.system.process.concurrency import in_background

SAVED = MachineIdentity("boot-1", ("mac-1", "mac-2"), "uuid-1")
REJECTED = SAVED._replace(is_rejected=True)
CASES = {
    "a restart": (("boot-1", (), ""), False, MachineMatch.SAME),
    "a reboot at a new address": (("boot-2", ("mac-2",), "uuid-1"), False, MachineMatch.SAME),
    "a new network card": (("boot-2", ("mac-3",), "uuid-1"), False, MachineMatch.UNKNOWN),
    "new hardware at the address": (("boot-2", ("mac-3",), "uuid-2"), True, MachineMatch.UNKNOWN),
    "no fixed MAC address": (("boot-2", (), ""), False, MachineMatch.UNKNOWN),
    "a clone": (("boot-2", ("mac-3",), "uuid-2"), False, MachineMatch.CLONE),
    "a clone without firmware": (("boot-2", ("mac-3",), ""), False, MachineMatch.CLONE),
}


@pytest.mark.parametrize(("own", "has_address", "expected"), CASES.values(), ids=CASES)
def test_only_a_machine_that_differs_in_everything_is_a_clone(own, has_address, expected):
    assert (
        machine_identity.compare(SAVED, MachineIdentity(*own), has_address=has_address) is expected
    )


def test_random_and_virtual_addresses_do_not_identify_a_machine(tmp_path):
    for name, assigned in (("ens3", "0"), ("ens4", "1"), ("docker0", "3")):
        (link := tmp_path / "sys/class/net" / name).mkdir(parents=True)
        (link / "address").write_text(f"of-{name}\n")
        (link / "addr_assign_type").write_text(assigned)
        if name.startswith("en"):
            (link / "device").touch()
    assert machine_identity.observe(root=tmp_path).mac_addresses == ("of-ens3",)


@pytest.mark.parametrize("data", [b"", b"[]", b"{}", b"\xff", b'{"boot_id": "b'])
def test_a_damaged_record_stops_nothing(tmp_path, data):
    (tmp_path / machine_identity.FILE).write_bytes(data)
    assert machine_identity.examine(tmp_path) is MachineMatch.UNKNOWN


async def test_a_program_works_only_while_its_machine_is_the_node(tmp_path, monkeypatch):
    monkeypatch.setattr(machine_identity, "CHECK_S", 0.001)
    (gateway := tmp_path / "gateway").mkdir()
    steps = asyncio.Queue()

    async def work():
        await steps.put("work")
        await asyncio.Future()

    machine_identity.save(tmp_path, REJECTED)
    program = machine_identity.run_unless_clone(gateway, work, lambda: steps.put("stop"))
    async with in_background(program) as task:
        await asyncio.sleep(0.02)
        assert steps.empty()
        machine_identity.forget(tmp_path)
        assert await steps.get() == "work"
        machine_identity.save(tmp_path, REJECTED)
        assert await steps.get() == "stop"
        with pytest.raises(ApiError, match="holdfast repair"):
            await task
