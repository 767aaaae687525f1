"""Character decoding and parse errors, shared by the YAML and JSON parsers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

from holdfast.api.errors import ApiError, Reason
from holdfast.api.values import text_encoding

JSON_MAX_BYTES = 3 << 20
"""The size limit of a request body, as in Kubernetes. It is twice the limit of a stored object,
because JSON is longer than protobuf and a client sends back the managedFields that it read."""
DEPTH_MAX = 100  # nested lists and objects
# A byte-order mark in column 0. One inside a YAML value would be indented, and is kept.
_BYTE_ORDER_MARK = re.compile("^\ufeff", re.MULTILINE)


def decode_text(text: str | bytes) -> str:
    """Decode input with `text_encoding.decode`, and remove byte-order marks.

    Marks are removed at the start of every line, because concatenated files have one each. Raises
    ApiError (BadRequest) with the line number if the input is invalid.
    """
    if isinstance(text, str):
        try:
            text.encode()
        except UnicodeEncodeError as error:
            line = text.count("\n", 0, error.start) + 1
            raise parse_error(line, "half of a surrogate pair is not valid text") from None
    else:
        text = text_encoding.decode(text)
    return _BYTE_ORDER_MARK.sub("", text) if "\ufeff" in text else text


def parse_error(line: int, reason: str) -> ApiError:
    """Return a BadRequest error for a line of the input, or for the whole input if `line` is 0."""
    prefix = f"line {line}: " if line else ""
    return ApiError(Reason.BAD_REQUEST, f"{prefix}{reason}")
