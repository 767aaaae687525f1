"""Rewrite the links in HTML that is served through the proxy subresource.

Links relative to the application's root get the proxy path as a prefix, so that a browser stays
inside the application. A page is rewritten as it streams, and all other bytes are unchanged. Links
in scripts and style sheets are not rewritten.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

TAG_BYTES_MAX = 64 << 10
"""How much of an unfinished tag is buffered before it is passed on unchanged."""
_OPENING = re.compile(r"<(?:!--|[a-zA-Z]|!?-?\Z)")
_TAG = re.compile(r"""<([^\s/>]++)(?:[^>=]++|=\s*+(?:"[^"]*+"|'[^']*+'|(?!["'])))*+>""", re.ASCII)
_ATTRIBUTE = re.compile(
    r"""([^\s/>=]++)(?:\s*+=\s*+(?:"([^"]*)"|'([^']*)'|([^\s>]+)))?""", re.ASCII
)
_LINK_ATTRIBUTES = frozenset(
    (
        "action", "background", "cite", "classid", "codebase", "data", "formaction", "href", "icon",
        "longdesc", "manifest", "poster", "profile", "src", "usemap",
    )
)  # fmt: skip
_RAW_TEXT_ENDS = {
    name: re.compile(f"</{name}", re.IGNORECASE)
    for name in ("script", "style", "textarea", "title")
}
"""The elements whose content has no tags, and the pattern that ends each."""
_COMMENT_END = re.compile("-->")
_END_BYTES_MAX = len("</textarea")


class ProxyRoot(NamedTuple):
    """The root of a proxied application."""

    host: str
    """The Host header that was sent to the application."""
    path: str
    """The path at which clients reach it, without a trailing slash."""

    def link(self, link: str) -> str:
        """Rewrite one of the application's links for its clients."""
        scheme, separator, rest = link.partition(f"//{self.host}/")
        if separator and scheme in ("", "http:", "https:"):
            link = f"/{rest}"
        elif not link.startswith("/") or link.startswith("//"):
            return link
        return link if link.startswith(self.path) else self.path + link


class HtmlRewriter:
    """Rewrites one HTML document, in any ASCII-compatible encoding."""

    def __init__(self, root: ProxyRoot) -> None:
        self._root = root
        self._pending = ""
        self._end_pattern: re.Pattern[str] | None = None  # ends the current comment or raw text

    def feed(self, piece: bytes) -> bytes:
        """Take a chunk of the document, and return the output that is ready."""
        text, offset, parts = self._pending + piece.decode("latin-1"), 0, []
        while (step := self._step(text, offset))[1] > offset:
            parts.append(step[0])
            offset = step[1]
        self._pending = text[offset:]
        output = "".join(parts).encode("latin-1")
        return output + self.rest() if len(self._pending) > TAG_BYTES_MAX else output

    def rest(self) -> bytes:
        """Return the buffered input at the end of the document."""
        pending, self._pending = self._pending, ""
        return pending.encode("latin-1")

    def _step(self, text: str, offset: int) -> tuple[str, int]:
        """Return the next rewritten part, and the offset in `text` at which it ends.

        The returned offset equals `offset` if more input is needed.
        """
        if self._end_pattern is not None:
            if match := self._end_pattern.search(text, offset):
                self._end_pattern = None
            end = match.end() if match else max(offset, len(text) - _END_BYTES_MAX)
            return text[offset:end], end
        opening = _OPENING.search(text, offset)
        if opening is None or opening.start() > offset:
            end = opening.start() if opening else len(text)
            return text[offset:end], end
        if opening[0] == "<!--":
            self._end_pattern = _COMMENT_END
            return opening[0], opening.end()
        tag = _TAG.match(text, offset)
        if tag is None:
            return "", offset
        self._end_pattern = _RAW_TEXT_ENDS.get(tag[1].lower())
        return _ATTRIBUTE.sub(self._attribute, tag[0]), tag.end()

    def _attribute(self, match: re.Match[str]) -> str:
        value_group = match.lastindex or 1
        if value_group == 1 or match[1].lower() not in _LINK_ATTRIBUTES:
            return match[0]
        tag_text, (start, end) = match.string, match.span(value_group)
        link = self._root.link(match[value_group])
        return tag_text[match.start() : start] + link + tag_text[end : match.end()]
