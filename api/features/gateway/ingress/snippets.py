"""Parses a snippet of nginx configuration, and finds the directives that restrict access.

`directives` translates the common snippets. Any other is ignored, unless that would publish what it
protects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from holdfast.api.features.gateway.ingress.values import AnnotationValueError

ANNOTATIONS = ("auth-snippet", "configuration-snippet", "server-snippet")
CHARACTERS_MAX = 16 << 10
"""The longest snippet that is searched."""

_TOKEN = re.compile(
    r"""\#[^\n]* | "(?:[^"\\]|\\.)*"? | '(?:[^'\\]|\\.)*'? | [;{}] | [^\s;{}]+""",
    re.VERBOSE | re.DOTALL,
)
_ACCESS_DIRECTIVE = re.compile(
    r"allow|deny|satisfy|internal|auth_\w{1,64}|access_by_lua\w{0,64}|return [45][0-9]{2}"
)
_ESCAPE = re.compile(r"""\\(["'\\])""")


class NginxDirective(NamedTuple):
    """A statement of nginx's configuration."""

    name: str
    arguments: list[str]
    block: list[NginxDirective] | None


def parse(snippet: str) -> list[NginxDirective]:
    """Return the directives of a snippet. Raises AnnotationValueError."""
    if len(snippet) > CHARACTERS_MAX:
        raise AnnotationValueError(f"has more than {CHARACTERS_MAX} characters")
    invalid = AnnotationValueError("has a missing or misplaced semicolon or brace")
    blocks: list[list[NginxDirective]] = [[]]
    words: list[str] = []
    for word in _TOKEN.findall(snippet):
        if word in (";", "{") and words:
            directive = NginxDirective(words[0], words[1:], [] if word == "{" else None)
            blocks[-1].append(directive)
            if directive.block is not None:
                blocks.append(directive.block)
            words.clear()
        elif word == "}" and not words and len(blocks) > 1:
            blocks.pop()
        elif word in (";", "{", "}"):
            raise invalid
        elif not word.startswith("#"):
            words.append(_ESCAPE.sub(r"\1", word[1:-1] if word[0] in "\"'" else word))
    if words or len(blocks) > 1:
        raise invalid
    return blocks[0]


def access_directive(snippet: str) -> str:
    """Return the first directive that restricts access, or "" if there is none."""
    words: list[str] = []
    for word in _TOKEN.findall(snippet):
        if word in (";", "{", "}"):
            words.clear()
        elif not word.startswith("#") and len(words) < 2:
            words.append(word.strip("\"'"))
            if _ACCESS_DIRECTIVE.fullmatch(directive := " ".join(words)):
                return directive
    return ""
