"""Turns the bytes of a user's file into text.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import codecs

from holdfast.api.errors import ApiError, Reason


def decode(data: bytes) -> str:
    """Decode UTF-8, or UTF-16 that starts with a byte-order mark, as Windows PowerShell writes it.

    The mark is removed. Raises ApiError (BadRequest), which has the line and never quotes the data.
    """
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    encoding = "utf-16" if is_utf16 else "utf-8-sig"
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        before = error.object[: error.start].decode(encoding)
        cause = f"this is not {'UTF-16' if is_utf16 else 'UTF-8'} text"
    else:
        if "\0" not in text:
            return text
        before = text.partition("\0")[0]
        cause = "there is a null character, as in UTF-32, or UTF-16 without a byte-order mark"
    line = before.count("\n") + 1
    raise ApiError(Reason.BAD_REQUEST, f"line {line}: {cause}; save it as UTF-8")
