"""Read a Dockerfile: its instructions, the images that it names, and what it needs of a builder.

Source: "Dockerfile reference" in Docker's manual.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping
from typing import NamedTuple

from holdfast.api.values import names

HEREDOC = "a here-document"
_DIRECTIVE = re.compile(r"#\s*(syntax|escape|check)\s*=\s*(\S+)", re.IGNORECASE)
_STANDARD_SYNTAX = re.compile(r"(.+/)?docker/dockerfile(-upstream)?([:@].*)?")
_QUOTED = r""""(?:\\.|[^"\\])*"|'[^']*'"""
_WORD = re.compile(rf"(?:{_QUOTED}|\S)+")
_HEREDOC = re.compile(rf"""{_QUOTED}|(?<!\S)\d*<<-?\s*(["']?)([\w.-]+)\1(?!\S)""")
_FLAGS = re.compile(r"(?:--\S+\s+)*")
_SOURCE = re.compile(r"(?:--|--mount=(?:\S*?,)?)from=([^\s,]+)")
_VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+)(?::?([-+])([^}$]*))?\}")
_PLATFORM_VARIABLE = re.compile("(TARGET|BUILD)(PLATFORM|OS|ARCH|VARIANT)")
_NO_NAME = re.compile(
    r"(scratch|\d+|[0-9a-f]{64}|)$"
    r"|(sha256|dir|oci|oci-archive|docker-archive|docker-daemon|containers-storage):|docker://"
)
"""The number of a stage, the ID of an image, and Buildah's transports."""


class DockerfileInstruction(NamedTuple):
    """One instruction, whose continued lines are joined."""

    name: str
    """In upper case."""
    text: str
    lines: range
    """The numbers of its lines, from 0, without those of its here-documents."""
    has_heredoc: bool

    @property
    def flags(self) -> str:
        """The start of its text that consists of flags."""
        match = _FLAGS.match(self.text)
        return match[0] if match else ""


class _ImageReference(NamedTuple):
    instruction: DockerfileInstruction
    position: int
    """Where it starts in the instruction's text."""
    image: str
    """Its name. "$" stands for a value that only the builder knows."""


def instructions(dockerfile: str) -> Iterator[DockerfileInstruction]:
    """Yield the instructions of a Dockerfile."""
    lines, number = dockerfile.split("\n"), 0
    escape = _directives(dockerfile).get("escape", "\\")
    while number < len(lines):
        first, text, is_continued = number, "", True
        while is_continued and number < len(lines):
            line, number = lines[number].rstrip(), number + 1
            if line and not line.lstrip().startswith("#"):
                text, is_continued = text + line.removesuffix(escape), line.endswith(escape)
            elif not text:
                first = number
        if len(words := text.split(maxsplit=1)) < 2:
            continue
        name, own = words[0].upper(), range(first, number)
        for match in _HEREDOC.finditer(text if name in ("RUN", "COPY", "ADD") else ""):
            ends = (n + 1 for n in range(number, len(lines)) if lines[n].strip() == match[2])
            number = next(ends, number)
        yield DockerfileInstruction(name, words[1], own, number > own.stop)


def images_in(dockerfile: str, arguments: Mapping[str, str], contexts: Container[str]) -> list[str]:
    """Return the images that a build with these arguments and named contexts may read."""
    return sorted({each.image for each in _references(dockerfile, arguments, contexts)})


def is_short(image: str) -> bool:
    """Return whether a name lacks its registry, which for Docker then is Docker Hub."""
    first, slash, _ = image.partition("/")
    is_on_hub = names.image_repository(image).startswith(f"{names.HUB}/")
    return is_on_hub and not (slash and "." in first) and "$" not in image.partition(":")[0]


def with_registries(
    dockerfile: str,
    arguments: Mapping[str, str],
    contexts: Container[str],
    registries: Mapping[str, str],
) -> str:
    """Return a Dockerfile in which each image among `registries` is preceded by its registry."""
    lines: list[str] = dockerfile.split("\n")
    texts: dict[DockerfileInstruction, str] = {}
    for instruction, position, image in reversed([*_references(dockerfile, arguments, contexts)]):
        if image in registries:
            text = texts.get(instruction, instruction.text)
            texts[instruction] = f"{text[:position]}{registries[image]}/{text[position:]}"
    for instruction, text in texts.items():  # They are in reverse order.
        lines[instruction.lines.start : instruction.lines.stop] = [f"{instruction.name} {text}"]
    return "\n".join(lines)


def features_of(dockerfile: str) -> set[str]:
    """Return `HEREDOC`, a frontend of its own, and its flags, as in "COPY --link"."""
    found = set()
    if (syntax := _directives(dockerfile).get("syntax")) and not _STANDARD_SYNTAX.fullmatch(syntax):
        found.add(f"# syntax={syntax}")
    for each in instructions(dockerfile):
        found |= {f"{each.name} {flag.partition('=')[0]}" for flag in each.flags.split()}
        if each.has_heredoc:
            found.add(HEREDOC)
    return found


def _directives(dockerfile: str) -> dict[str, str]:
    found = {}
    for line in dockerfile.split("\n"):
        if not (match := _DIRECTIVE.match(line.strip())):
            break
        found[match[1].lower()] = match[2]
    return found


def _references(
    dockerfile: str, arguments: Mapping[str, str], contexts: Container[str]
) -> Iterator[_ImageReference]:
    """FROM sees the stages before it and the arguments before the first, and COPY all stages."""
    parsed, values = [*instructions(dockerfile)], dict[str, str]()
    stages = [each.text.split()[-1].lower() if _is_named(each) else "" for each in parsed]
    is_global = True
    for index, each in enumerate(parsed):
        if each.name == "ARG" and is_global:
            for name, equals, value in (word.partition("=") for word in _WORD.findall(each.text)):
                if equals or name in arguments:
                    values[name] = arguments.get(name, _expand(value, values))
        if each.name == "FROM":
            is_global, word = False, _WORD.match(each.text, len(each.flags))
            places, known = [(word.start(), word[0])] if word else [], stages[:index]
        else:
            places, known = [(m.start(1), m[1]) for m in _SOURCE.finditer(each.flags)], stages
        for position, text in places:
            image = _expand(text, values)
            is_context = image in contexts or image.removesuffix(":latest") in contexts
            if not (is_context or image.lower() in known or _NO_NAME.match(image)):
                yield _ImageReference(each, position, image)


def _is_named(instruction: DockerfileInstruction) -> bool:
    return instruction.name == "FROM" and instruction.text.upper().split()[-2:-1] == ["AS"]


def _expand(text: str, values: Mapping[str, str]) -> str:
    def replace(match: re.Match[str]) -> str:
        name, operator, word = match[1] or match[2], match[3], match[4]
        if name not in values and _PLATFORM_VARIABLE.fullmatch(name):
            return "$"
        value = values.get(name, "")
        return {"-": value or word, "+": value and word}.get(operator, value)

    return _VARIABLE.sub(replace, re.sub("[\"']", "", text))
