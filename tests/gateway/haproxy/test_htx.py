"""The fetches that HAProxy reserves for its developers stay where untested series avoid them."""

from __future__ import annotations

import re
from pathlib import Path

from holdfast.gateway import haproxy
from holdfast.gateway.haproxy.stages import htx

FETCH = re.compile(r"internal[._](?:htx|strm)")


def test_only_two_files_use_them() -> None:
    root = Path(haproxy.__file__).parent
    files = (path for pattern in ("*.py", "*.lua") for path in root.rglob(pattern))
    assert {path.name for path in files if FETCH.search(path.read_text())} == {"htx.py", "htx.lua"}


def test_each_rule_with_one_is_guarded() -> None:
    for rules in (htx.COMPLETE, htx.WHOLE, htx.IS_FIRST, htx.FALSE_END):
        assert rules.startswith(f".if {htx.IS_USABLE}")
        assert not FETCH.search(rules.partition(".else")[2])
