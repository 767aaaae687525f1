"""What the API server does about `holdfast.dev/depends-on`: validation and scheduling gates."""

from __future__ import annotations


def register(_strategies: object) -> None:
    """Add no strategy, because the feature has no kind of its own."""
