"""`tolerating` suppresses only the errors that it names."""

from __future__ import annotations

import pytest

from holdfast.api import errors
from holdfast.api.errors import ApiError, Reason


def test_only_the_given_reasons_are_tolerated() -> None:
    with errors.tolerating(Reason.NOT_FOUND):
        raise errors.not_found("pods", "web")
    with pytest.raises(ApiError), errors.tolerating(Reason.FORBIDDEN):
        raise errors.not_found("pods", "web")
