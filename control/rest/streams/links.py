"""The links of an app that is seen through …/proxy. Those that begin at the app's root are given
the proxy's path, so that a browser stays with the app. Pure module.

A page is rewritten as it comes, and every other byte of it stays as it is. Links that scripts and
style sheets make are not found.
"""

from __future__ import annotations

import re
from typing import NamedTuple

TAG_BYTES_MAX = 64 << 10
"""So much of a tag that has not ended is held back; then it goes on as it is."""
_OPENING = re.compile(r"<(?:!--|[a-zA-Z]|!?-?\Z)")
_TAG = re.compile(r"""<([^\s/>]++)(?:[^>=]++|=\s*+(?:"[^"]*+"|'[^']*+'|(?!["'])))*+>""", re.ASCII)
_ATTRIBUTE = re.compile(
    r"""([^\s/>=]++)(?:\s*+=\s*+(?:"([^"]*)"|'([^']*)'|([^\s>]+)))?""", re.ASCII
)
_LINKS = frozenset(
    (
        "action", "background", "cite", "classid", "codebase", "data", "formaction", "href", "icon",
        "longdesc", "manifest", "poster", "profile", "src", "usemap",
    )
)  # fmt: skip
_TEXTS = {
    name: re.compile(f"</{name}", re.IGNORECASE)
    for name in ("script", "style", "textarea", "title")
}
"""Elements in which nothing is a tag, and what ends them."""
_COMMENT_END = re.compile("-->")
_END_BYTES_MAX = len("</textarea")


class Root(NamedTuple):
    """host: by which the app was asked. path: where clients find it, without a last slash."""

    host: str
    path: str

    def link(self, link: str) -> str:
        """A link of the app, for its clients."""
        scheme, own, rest = link.partition(f"//{self.host}/")
        if own and scheme in ("", "http:", "https:"):
            link = f"/{rest}"
        elif not link.startswith("/") or link.startswith("//"):
            return link
        return link if link.startswith(self.path) else self.path + link


class Page:
    """One document of HTML, in any encoding that contains ASCII."""

    def __init__(self, root: Root) -> None:
        self._root = root
        self._held = ""
        self._until: re.Pattern[str] | None = None  # what ends the comment or text that it is in

    def feed(self, piece: bytes) -> bytes:
        """What can be sent on now."""
        text, at, parts = self._held + piece.decode("latin-1"), 0, []
        while (step := self._step(text, at))[1] > at:
            parts.append(step[0])
            at = step[1]
        self._held = text[at:]
        done = "".join(parts).encode("latin-1")
        return done + self.rest() if len(self._held) > TAG_BYTES_MAX else done

    def rest(self) -> bytes:
        """What was held back, at the end."""
        held, self._held = self._held, ""
        return held.encode("latin-1")

    def _step(self, text: str, at: int) -> tuple[str, int]:
        """The next part as it goes on, and where it ends: at `at` when more must come first."""
        if self._until is not None:
            if found := self._until.search(text, at):
                self._until = None
            end = found.end() if found else max(at, len(text) - _END_BYTES_MAX)
            return text[at:end], end
        opening = _OPENING.search(text, at)
        if opening is None or opening.start() > at:
            end = opening.start() if opening else len(text)
            return text[at:end], end
        if opening[0] == "<!--":
            self._until = _COMMENT_END
            return opening[0], opening.end()
        tag = _TAG.match(text, at)
        if tag is None:
            return "", at
        self._until = _TEXTS.get(tag[1].lower())
        return _ATTRIBUTE.sub(self._attribute, tag[0]), tag.end()

    def _attribute(self, found: re.Match[str]) -> str:
        value = found.lastindex or 1
        if value == 1 or found[1].lower() not in _LINKS:
            return found[0]
        tag, (start, end) = found.string, found.span(value)
        return tag[found.start() : start] + self._root.link(found[value]) + tag[end : found.end()]
