"""Test which rows the text of a search field selects."""

from __future__ import annotations

import pytest

from holdfast.api.selectors.searches import RowSearch

TEXTS = ("shop/api-7", "CrashLoopBackOff", "set PORT=80 (again)")
LABELS = {"app": "api", "tier": "back"}


@pytest.mark.parametrize(
    ("text", "matches"),
    [
        ("", True),
        ("app = api", True),
        ("app=api, tier=back", True),
        ("app in (a, api)", True),
        ("!canary", True),
        ("app in (a)", False),
        ("app=ap", False),
        ("tier != back", False),
        ("crashloop  API", True),
        ("crashloop web", False),
        ("tier", False),
        ("(again", True),
    ],
)
def test_a_search_is_a_selector_or_words(text: str, matches: bool) -> None:
    assert RowSearch(text, has_labels=True).matches(TEXTS, [LABELS]) == matches


def test_rows_without_labels_are_searched_for_an_equals_sign() -> None:
    assert RowSearch("port=80").matches(TEXTS)
    assert not RowSearch("port=80", has_labels=True).matches(TEXTS, [LABELS])
