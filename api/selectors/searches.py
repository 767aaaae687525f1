"""The text of a search field, which selects rows by their labels or by what they show.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from holdfast.api import selectors
from holdfast.api.errors import Reason, tolerating
from holdfast.api.selectors.labels import Labels

_OPERATOR = re.compile(r"[=!(]")
"""A bare word is a valid selector too, but nobody who types one means that."""


class RowSearch:
    """A label selector, such as "app in (a, b), !canary", or else words that a row must have."""

    def __init__(self, text: str, *, has_labels: bool = False) -> None:
        """Without `has_labels`, a text such as "PORT=80" is only a word."""
        self.selector: selectors.LabelSelector | None = None
        if has_labels and _OPERATOR.search(text):
            with tolerating(Reason.BAD_REQUEST):
                self.selector = selectors.parse_labels(text)
        self.words = text.lower().split() if self.selector is None else []

    @property
    def is_empty(self) -> bool:
        """Whether every row matches."""
        return self.selector is None and not self.words

    def matches(self, texts: Iterable[str], labels: Iterable[Labels] = ()) -> bool:
        """Return whether a row matches. Both iterables are read only as far as necessary.

        Each word must be in one of `texts`, in any case. `labels` has those of each object for
        which the row stands, and the selector must match one of them.
        """
        if self.selector is not None:
            return any(map(self.selector.matches, labels))
        missing, lowered = self.words, map(str.lower, texts)
        while missing and (text := next(lowered, None)) is not None:
            missing = [word for word in missing if word not in text]
        return not missing
