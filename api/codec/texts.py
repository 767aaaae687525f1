"""What YAML and JSON have in common: encodings, marks, and how a line is named. Pure module."""

from __future__ import annotations

import codecs
import re

from holdfast.api.errors import ApiError, Reason

DEPTH_MAX = 100  # nested lists and objects
_MARK = re.compile("^\ufeff", re.MULTILINE)  # text inside a document is indented


def decode_text(text: str | bytes) -> str:
    """As text, without the byte-order marks that editors put before a file: where files were
    joined, one stands before each of their documents.

    Raises ApiError BadRequest with the line that is neither UTF-8 nor UTF-16."""
    if isinstance(text, str):
        try:
            text.encode()
        except UnicodeEncodeError as error:
            line = text.count("\n", 0, error.start) + 1
            raise refused(line, "half of a surrogate pair is not valid text") from None
        return _unmarked(text)
    encoding = _encoding(text)
    try:
        return _unmarked(text.decode(encoding))
    except UnicodeDecodeError as error:
        line = text[: error.start].decode(encoding, "replace").count("\n") + 1
        raise refused(line, f"this is not {encoding.upper()} text") from None


def _unmarked(text: str) -> str:
    return _MARK.sub("", text) if "\ufeff" in text else text


def _encoding(data: bytes) -> str:
    """UTF-16 if a mark says so, or a first character of two bytes (Windows' PowerShell writes it
    with `>`); else UTF-8."""
    start = data[:2]
    if start in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE):
        return "utf-16"
    if len(start) == 2 and 0 in start:
        return "utf-16-be" if start[0] == 0 else "utf-16-le"
    return "utf-8"


def refused(line: int, why: str) -> ApiError:
    """line: 0 = the text as a whole."""
    where = f"line {line}: " if line else ""
    return ApiError(Reason.BAD_REQUEST, f"{where}{why}")
