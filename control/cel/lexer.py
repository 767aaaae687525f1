"""Split the text of a CEL expression into tokens.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from holdfast.control.cel.errors import CompileError
from holdfast.control.cel.values import INT_MAX, UINT_MAX, UInt, Value


class CelToken(NamedTuple):
    """A token, with its offset `at` in the source and the value of a literal."""

    kind: str  # name, literal, end, or the operator itself
    text: str
    at: int
    value: Value = None


RESERVED = frozenset({
    "as", "break", "const", "continue", "else", "for", "function", "if", "import", "let", "loop",
    "package", "namespace", "return", "var", "void", "while",
})  # fmt: skip
_CONSTANTS: dict[str, Value] = {"true": True, "false": False, "null": None}
_TOKEN = re.compile(
    r"""
    (?P<space> (?: [\t\ \r\n\f] | //[^\n]* )+ )
  | (?P<text> (?P<bytes> [bB] )?
      (?: \"\"\" (?P<long> (?: [^\\"] | \\. | "(?!"") )* ) \"\"\"
        | ''' (?P<longer> (?: [^\\'] | \\. | '(?!'') )* ) '''
        | " (?P<double> (?: [^\\"\r\n] | \\. )* ) "
        | ' (?P<single> (?: [^\\'\r\n] | \\. )* ) ' ) )
  | (?P<float> (?: [0-9]+ \. [0-9]+ | \. [0-9]+ ) (?: [eE][+-]?[0-9]+ )? | [0-9]+ [eE][+-]?[0-9]+ )
  | (?P<int> (?: 0x[0-9a-fA-F]+ | [0-9]+ ) [uU]? )
  | (?P<name> [A-Za-z_][A-Za-z0-9_]* )
  | (?P<operator> == | != | <= | >= | && | \|\| | [-+*/%<>!?:.,()\[\]{}] )
    """,
    re.VERBOSE | re.DOTALL,
)
"""Matches one token.

The groups `long` and `longer` are the bodies of strings in triple double and triple single quotes.
"""
_RAW = re.compile(
    r"""(?P<bytes> [bB] )? [rR] (?: \"\"\" (?P<long> .*? ) \"\"\" | ''' (?P<longer> .*? ) '''
        | " (?P<double> [^"\r\n]* ) " | ' (?P<single> [^'\r\n]* ) ' )""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE = re.compile(
    r"\\(?:([abfnrtv\"'\\?`])|[xX]([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})"
    r"|([0-3][0-7]{2})|(.?))",
    re.DOTALL,
)
_LETTER_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
"""The single-letter escape sequences."""


def tokenize(source: str) -> list[CelToken]:
    """Return the tokens of `source`, ending with an "end" token. Raises CompileError."""
    tokens, offset = [], 0
    while offset < len(source):
        match = _RAW.match(source, offset) or _TOKEN.match(source, offset)
        if match is None:
            raise CompileError(f"Syntax error: {_no_token_message(source, offset)}", source, offset)
        if match.re is _RAW:
            body = _body(match)
            tokens.append(
                CelToken("literal", match[0], offset, body.encode() if match["bytes"] else body)
            )
        elif match.lastgroup != "space":
            tokens.append(_token(match, source, offset))
        offset = match.end()
    tokens.append(CelToken("end", "", len(source)))
    return tokens


def _no_token_message(source: str, offset: int) -> str:
    """Return the error message for input that starts no token."""
    if source[offset] in "\"'":
        return "unterminated string"
    return f"unexpected character {source[offset]!r}"


def _token(match: re.Match[str], source: str, offset: int) -> CelToken:
    text = match[0]
    if match["text"] is not None:
        return CelToken("literal", text, offset, _decode_string(match, source, offset))
    if match["float"] is not None:
        return CelToken("literal", text, offset, float(text))
    if match["int"] is not None:
        return CelToken("literal", text, offset, _integer(text, source, offset))
    if text in _CONSTANTS:
        return CelToken("literal", text, offset, _CONSTANTS[text])
    if match["name"] is not None and text != "in":
        return CelToken("name", text, offset)
    return CelToken(text, text, offset)


def _integer(text: str, source: str, offset: int) -> Value:
    """Parse an integer literal. INT_MAX + 1 is allowed, because the parser may still negate it."""
    unsigned = text[-1] in "uU"
    digits = text.rstrip("uU")
    # Python refuses to parse thousands of decimal digits, and 21 are already out of range.
    number = int(digits, 16) if digits.startswith("0x") else int(digits.lstrip("0")[:21] or "0")
    if number > (UINT_MAX if unsigned else INT_MAX + 1):
        raise CompileError(f"{text} does not fit into 64 bits", source, offset)
    return UInt(number) if unsigned else number


def _body(match: re.Match[str]) -> str:
    parts = (match["long"], match["longer"], match["double"], match["single"])
    return next(part for part in parts if part is not None)


def _decode_string(match: re.Match[str], source: str, offset: int) -> Value:
    body = _body(match)
    if not match["bytes"]:
        return _ESCAPE.sub(lambda escape: _unescape(escape, source, offset), body)
    pieces, end = [], 0
    for escape in _ESCAPE.finditer(body):
        if escape[3] or escape[4]:
            raise CompileError(
                f"{escape[0]} is a Unicode escape, which is not allowed in bytes", source, offset
            )
        code = int(escape[2], 16) if escape[2] else int(escape[5], 8) if escape[5] else None
        raw = _unescape(escape, source, offset).encode() if code is None else bytes([code])
        pieces += [body[end : escape.start()].encode(), raw]
        end = escape.end()
    return b"".join([*pieces, body[end:].encode()])


def _unescape(match: re.Match[str], source: str, offset: int) -> str:
    """Return the character that an escape sequence stands for. Raises CompileError."""
    escaped_char, byte, short_hex, long_hex, octal, invalid = match.groups()
    if escaped_char:
        return _LETTER_ESCAPES.get(escaped_char, escaped_char)
    if invalid is not None:
        raise CompileError(f"\\{invalid} is not a valid escape sequence", source, offset)
    code = int(octal, 8) if octal else int(byte or short_hex or long_hex, 16)
    if code > 0x10FFFF or 0xD800 <= code < 0xE000:
        raise CompileError(f"{match[0]} is not a valid code point", source, offset)
    return chr(code)
