"""Removes secrets from text that leaves the cluster or reaches a reader who may not see them.

A secret is recognized by its value, which a `Redactor` has learned, or by its form, such as the
login in a URL. Both are heuristics: they stop accidents, but not a program that encodes a secret.
Redact a text before you shorten it or change its white space.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from urllib.parse import quote, unquote

REDACTED = "[redacted]"
VALUE_BYTES_MAX = 4096
"""How much of a value is learned."""
LITERALS_MAX = 2000
"""The most texts that are searched for one by one. Further values are found by their words."""
VALUE_CHARACTERS_MIN = 6
"""Shorter values, such as "true" or a port, occur in too many texts by chance."""
PART_CHARACTERS_MIN = 4
"""The same limit for a password, and for what a cut has left of a value."""
EXCERPT_CHARACTERS_MIN = 300
"""A node shortens no text to less than this, except in pods with over 40 containers."""

_NAME_KEYS = ("namespace", "database", "dbname", "host", "user", "username")
"""Keys of Secrets whose values usually also name objects, which must stay readable."""
_WORD = re.compile(r"\\[nrt]|([\w+~!#$%^*-][\w+~.!#$%^*-]{4,}[\w+~!#$%^*-])")
"""A word of six or more characters. An escape of JSON is not part of the word that follows it."""
_LOGIN_URL = re.compile(r"[\w+:-]{1,32}://[^\s/:]*:([^\s/]+)@[^\s?]*(.*)")
_SENSITIVE = re.compile("pass|secret|token|key|credential|auth", re.IGNORECASE)

_LOGIN = r"passw(?:or)?d|passphrase|(?<!by)(?<!com)pass(?![a-z])|masterauth"
_KEY = r"(?:api|private|access|signing|encryption|license).?key"
_HINTS = (
    rf"{_LOGIN}|{_KEY}|(?<![a-z])(pwd|pw|dsn|auth)(?![a-z])|token|credential|bearer "
    r"|authorization(?!\.k8s\.io)|[_.-]key\b|hook.?ur[il]"
)
_NAME = re.compile(rf"{_HINTS}|secret(?!s?(name|ref|keyref))|^key$|_webhook$")
_MENTION = re.compile(rf'{_HINTS}|secret(?!s"|s?(name|ref|keyref))|://[^/@\s]+@')

_LABEL = rf"(?i:{_LOGIN}|{_KEY}|secret(?:.?key)?|token)"
_VALUE = r"(?:'[^'\"\\\n]{1,256}'|[^\s\"\\]+)"
_GAP = r"(?: +|\\?\", ?\\?\")"
"""What separates two arguments in a command line or in a JSON list."""
_SEGMENT = r"(?=[\w-]{0,64}\d)(?=[\w-]{0,64}[A-Z])[\w-]{20}|[0-9a-f]{32}|\w{8}(?:-\w{4}){4}"
"""How a random part of a path begins: in mixed case, hexadecimal or as a UUID."""
_FORMS = (
    ("", r"-----BEGIN [A-Z ]{0,30}PRIVATE KEY-----[\w\s\\+/=]*"),
    ("", r"\b(?:hf\d\.[\w.-]+|eyJ[\w.-]{20,})"),
    ("", r"\bAQ[A-Za-z0-9+/]{36}=="),  # a key of Ceph
    ("://", r"[^\s/\"]{1,512}(?=@)"),
    (r"(?<=\w)\?", r"[\w-]{1,64}=[^\s\"\\]*"),
    (r"\b(?:Bearer|Basic) (?=[\w+/=.-]{16})", _VALUE),
    (rf"{_LABEL}(?:=|\\?\": ?\\?\")", _VALUE),
    (rf"(?<![\w-])--?[\w.-]{{0,40}}{_LABEL}{_GAP}(?!-)", _VALUE),
    (r"\b(?:mysql|mariadb)[^\n]{0,200}?[ \"]-p", _VALUE),
    (rf"\b(?:redis|valkey)-cli[^\n]{{0,200}}?[ \"]-a{_GAP}", _VALUE),
    (rf"\bcurl[^\n]{{0,200}}?[ \"](?:-u|--user){_GAP}", _VALUE),
    # Whoever knows a webhook's URL can use it.
    (r"://hooks\.[\w.-]{1,253}/|/api/webhooks/|/webhookb2/|/bot(?=\d+:)", _VALUE),
    (rf"https?://[^\s\"\\]{{1,256}}?/(?={_SEGMENT})", _VALUE),
    (r"\b(?:slack|tgram|discord|pagerduty|opsgenie|gchat|pover|(?:ntfy|gotify)s?)://", _VALUE),
)
"""For each form of credential, the patterns of what precedes it and of the credential itself."""
_CREDENTIALS = [re.compile(f"(?:{before})({secret})") for before, secret in _FORMS]

_Span = tuple[int, int]


def is_secret_name(name: str) -> bool:
    """Return whether a field, map key or variable of this name probably holds a credential."""
    return _NAME.search(name.lower()) is not None


def may_hold_credential(text: str) -> bool:
    """Return whether a text has or mentions a credential, for a caller that can hide all of it."""
    return _MENTION.search(text.lower()) is not None or any(_credential_spans(text))


def redact_credentials(text: str) -> str:
    """Return the text without what has the form of a credential. JSON stays valid."""
    return _replace(text, _credential_spans(text))


class Redactor:
    """Learns secret values, and removes them from text.

    Teach it only the Secrets that the text's author may read. Otherwise the author can test
    guesses, by looking at what is removed.
    """

    def __init__(self, public: str = "") -> None:
        """No part of `public` is learned, because a gap in a known name would disclose it."""
        self._public = public
        self._words: set[str] = set()
        self._literals: set[str] = set()

    def learn(self, key: str, value: bytes) -> None:
        """Remember a Secret's value and its words. Of a file or a URL, only credentials' words."""
        if key in _NAME_KEYS:
            return
        text = value[:VALUE_BYTES_MAX].decode(errors="replace").strip()
        parts, lines = [text], text.splitlines()
        if len(lines) == 1 and (url := _LOGIN_URL.match(text)):
            parts += [url[1], unquote(url[1])]
            words = _words(f"{url[1]} {url[2]}")
        elif len(lines) == 1:
            words = _words(text)
        else:
            words = [w for line in lines if _SENSITIVE.search(line) for w in _words(line)[-1:]]
        self._words.update(word for word in words if word not in self._public)
        is_password = re.search(f"(?:{_LOGIN})$", key.lower())
        length_min = PART_CHARACTERS_MIN if is_password else VALUE_CHARACTERS_MIN
        for part in parts:
            is_secret = len(part) >= length_min and part not in self._public
            if is_secret and len(self._literals) < LITERALS_MAX:
                self.hide(part)

    def learn_variable(self, name: str, value: str) -> None:
        """Remember the literal value of an environment variable, if its name suggests a secret."""
        if _SENSITIVE.search(name) or is_secret_name(name):
            self.learn(name, value.encode())

    def hide(self, value: str) -> None:
        """Remember a text of any length, also as JSON, Go's errors and URLs quote it."""
        if value:
            escaped = (json.dumps(value, ensure_ascii=flag)[1:-1] for flag in (True, False))
            self._literals.update((value, quote(value, safe=""), *escaped))

    def redact_text(self, text: str) -> str:
        """Return a text that may leave the cluster: without learned values and credentials."""
        return _replace(text, (*self._spans(text), *_credential_spans(text)))

    def redact_values(self, text: str) -> str:
        """Return the text without the learned values."""
        return _replace(text, self._spans(text))

    def redact_excerpt(self, text: str) -> str:
        """Like `redact_values`, for a text that may have been cut in the middle of a value."""
        spans = list(self._spans(text))
        if len(text) >= EXCERPT_CHARACTERS_MIN:
            for literal in self._literals:
                if length := _overlap(literal, text):
                    spans.append((0, length))
                if length := _overlap(text, literal):
                    spans.append((len(text) - length, len(text)))
        return _replace(text, spans)

    def _spans(self, text: str) -> Iterator[_Span]:
        for literal in self._literals:
            yield from _occurrences(literal, text)
        if self._words:
            yield from (word.span() for word in _WORD.finditer(text) if word[0] in self._words)


def _words(text: str) -> list[str]:
    return [word for word in _WORD.findall(text) if word]


def _credential_spans(text: str) -> Iterator[_Span]:
    return (match.span(1) for form in _CREDENTIALS for match in form.finditer(text))


def _occurrences(part: str, text: str) -> Iterator[_Span]:
    end = 0
    while (start := text.find(part, end)) >= 0:
        end = start + len(part)
        yield start, end


def _overlap(first: str, second: str) -> int:
    """Return the length of the end of `first` with which `second` begins, or 0 if it is short."""
    tail = first[-len(second) :]
    starts = (start for start, _ in _occurrences(second[:PART_CHARACTERS_MIN], tail))
    return next((len(tail) - start for start in starts if second.startswith(tail[start:])), 0)


def _replace(text: str, spans: Iterable[_Span]) -> str:
    """Replace each run of overlapping spans with one marker. Earlier markers stay whole."""
    parts, position = [], 0
    for start, end in sorted((*spans, *_occurrences(REDACTED, text))):
        if start >= position:
            parts += [text[position:start], REDACTED]
        position = max(position, end)
    return "".join(parts) + text[position:]
