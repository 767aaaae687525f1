"""A Hypothesis strategy for any text that UTF-8 can encode.

`st.text()` generates the same characters, but first tests each of the million code points for
whether UTF-8 can encode it. That takes two seconds in every process that has no cached table from
an earlier run.
"""

from __future__ import annotations

from hypothesis import strategies as st

CHARACTERS = st.characters(exclude_categories=["Cs"])  # everything but surrogates


def texts(size_max: int | None = None) -> st.SearchStrategy[str]:
    """Return a strategy for text of at most `size_max` characters, or of any length if None."""
    return st.text(CHARACTERS, max_size=size_max)
