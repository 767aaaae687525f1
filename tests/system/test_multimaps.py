"""An index keeps no key without members."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from holdfast.system.structures import multimaps


@pytest.mark.parametrize("members", [list, set, dict.fromkeys])
def test_a_key_goes_with_its_last_member(members: Callable[[str], Any]) -> None:
    index = {1: members("ab")}
    for key, member in ((1, "a"), (1, "missing"), (2, "b")):
        multimaps.discard(index, key, member)
        assert index == {1: members("b")}
    multimaps.discard(index, 1, "b")
    assert not index
