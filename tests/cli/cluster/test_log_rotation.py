"""The supervisor bounds the logs of programs that never restart."""

import asyncio
from pathlib import Path

from holdfast.cli.cluster import log_rotation
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.cluster.supervisor import LOG_BYTES_MAX, ProcessSupervisor


def test_a_program_goes_on_writing_to_its_rotated_log(tmp_path: Path) -> None:
    (tmp_path / "quiet.log").write_text("1234")
    with (tmp_path / "control.log").open("ab", buffering=0) as log:
        for text in (b"the first", b"0123456789", b"new"):
            log.write(text)
            log_rotation.rotate(tmp_path, 4)
    contents = {path.name: path.read_text() for path in tmp_path.iterdir()}
    assert contents == {"quiet.log": "1234", "control.log": "new", "control.log.1": "6789"}


async def test_the_supervisor_rotates_its_own_log_too(tmp_path: Path) -> None:
    settings = LocalClusterSettings(data_dir=tmp_path)
    settings.logs.mkdir()
    (settings.logs / "supervisor.log").write_bytes(bytes(LOG_BYTES_MAX + 1))
    running = asyncio.create_task(ProcessSupervisor(settings, lambda _: asyncio.sleep(0, "")).run())
    await asyncio.sleep(0)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    assert (settings.logs / "supervisor.log").stat().st_size == 0
