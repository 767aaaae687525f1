"""Test the start of an HAProxy that hangs."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.gateway.haproxy import process
from holdfast.gateway.haproxy.directory import HaproxyError

HANGING = '#!/bin/sh\n[ "$1" = -v ] && echo "HAProxy version 3.0.0" || exec sleep 60\n'


async def test_a_start_that_hangs_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (program := tmp_path / "program").write_text(HANGING)
    program.chmod(0o755)
    monkeypatch.setattr(process, "_LOAD_TIMEOUT_S", 0.05)
    with pytest.raises(HaproxyError, match="no answer"):
        await process.start(tmp_path, str(program))
