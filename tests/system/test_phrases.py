"""Lists and texts in messages are shortened only beyond their limits."""

from __future__ import annotations

from holdfast.system.text import phrases


def test_names_beyond_the_limit_are_counted() -> None:
    assert phrases.join_first(["a", "b"], 2) == "a, b"
    assert phrases.join_first(["a", "b", "c"], 2) == "a, b and 1 more"
    assert phrases.list_first(["a", "b"], 2) == ["a", "b"]
    assert phrases.list_first(["a", "b", "c"], 1) == ["a", "and 2 more"]


def test_only_one_is_singular() -> None:
    assert [phrases.format_count(n, "pod") for n in range(3)] == ["0 pods", "1 pod", "2 pods"]


def test_a_text_is_cut_between_characters() -> None:
    assert phrases.truncate("äää", 6) == "äää"
    assert phrases.truncate("ääää", 6) == "ä…"
