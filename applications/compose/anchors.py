"""Rename the YAML anchors that Docker Compose reads and libyaml rejects.

YAML 1.2 allows nearly any character in an anchor, and lets a later anchor reuse a name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import re
from typing import Any

import yaml

_ANCHOR = re.compile(r"(?<![^\s\[{,])&([^\s,\[\]{}&]+)")
_NAME_END = "\0 \t\r\n,[]{}"


class _Scanner(yaml.BaseLoader):
    def scan_anchor(self, token_type: Any) -> Any:
        reader: Any = self
        start, length = reader.get_mark(), 1
        while reader.peek(length) not in _NAME_END:
            length += 1
        name = reader.prefix(length)[1:].removesuffix(":")
        reader.forward(1 + len(name))
        return token_type(name, start, reader.get_mark())


def simplify(text: str) -> str:
    """Return the text with plain and unique anchors, or unchanged if it needs or allows none."""
    candidates = _ANCHOR.findall(text)
    if len(set(candidates)) == len(candidates) and re.fullmatch(
        r"[\w-]*", "".join(candidates), re.ASCII
    ):
        return text
    parts: list[str] = []
    renamed, position = {}, 0
    with contextlib.suppress(yaml.YAMLError, KeyError):
        for token in yaml.scan(text, _Scanner):
            if isinstance(token, yaml.AnchorToken):
                renamed[token.value] = f"a{len(parts)}"
            if isinstance(token, yaml.AnchorToken | yaml.AliasToken):
                parts += text[position : token.start_mark.index + 1], renamed[token.value]
                position = token.end_mark.index
        return "".join(parts) + text[position:]
    return text
