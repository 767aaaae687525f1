"""`cp` connects a local archive to a tar command, which here runs on this machine."""

from __future__ import annotations

import asyncio
import contextlib
import random
import subprocess
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError
from holdfast.cli.commands import cp
from holdfast.cli.cp.file_specs import parse

DATA = random.Random(1).randbytes(3 << 20)


class LocalRunner:
    async def run(self, *arguments, read=None, write=None):
        stdin = bytearray()
        while read and (data := await read()):
            stdin += data
        done = await asyncio.to_thread(subprocess.run, arguments, input=stdin, capture_output=True)
        if done.stdout:
            with contextlib.suppress(ConnectionError):
                await write(done.stdout)
        return done.returncode, done.stderr.decode()


async def copy(source: str, destination: str) -> None:
    await cp.copy(LocalRunner(), parse(source), parse(destination), preserve=True)


async def test_a_file_that_exceeds_the_buffers_goes_there_and_back(tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(DATA)
    await copy(f"{tmp_path}/a", f"pod:{tmp_path}/b")
    await copy(f"pod:{tmp_path}/b", f"{tmp_path}/c")
    assert (tmp_path / "c").read_bytes() == DATA


async def test_the_end_that_fails_first_is_reported(tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(DATA)
    with pytest.raises(ApiError, match=r"tar: .*absent"):
        await copy(f"{tmp_path}/a", f"pod:{tmp_path}/absent/b")
    with pytest.raises(ApiError, match="File exists"):
        await copy(f"pod:{tmp_path}/a", f"{tmp_path}/a/b")


@pytest.mark.parametrize(("source", "copied"), [("uploads/.", "a"), ("uploads", "uploads/a")])
async def test_a_final_dot_stands_for_the_contents(
    tmp_path: Path, source: str, copied: str
) -> None:
    (tmp_path / "uploads").mkdir(0o755)
    (tmp_path / "uploads/a").write_text("photo")
    (tmp_path / "data").mkdir(0o700)
    await copy(f"{tmp_path}/{source}", f"pod:{tmp_path}/data")
    assert (tmp_path / "data" / copied).read_text() == "photo"
    assert (tmp_path / "data").stat().st_mode & 0o777 == 0o700
