"""Test reading Compose projects: against Docker Compose's recorded output, and with bad input."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.compose import projects
from tests.applications.compose import corpus

RECORDED = json.loads(corpus.RECORDED.read_text())
SIMPLE = "services:\n  web:\n    image: café:${TAG}\n"
BOMB = "x-0: &a0 [x, x]\n" + "".join(f"x-{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(40))


def test_every_project_is_recorded() -> None:
    assert sorted(RECORDED) == corpus.PROJECTS


@pytest.mark.parametrize("name", corpus.PROJECTS)
def test_the_reading_equals_that_of_docker_compose(name: str) -> None:
    project = corpus.load(corpus.ROOT / name)
    model = projects.escape_dollars(project.subset(project.select()))
    assert corpus.portable(json.dumps(model)) == RECORDED[name]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_encodings_and_line_ends_read_the_same(tmp_path: Path, encoding: str, newline: str) -> None:
    (tmp_path / "compose.yaml").write_text(SIMPLE, encoding, newline=newline)
    (tmp_path / ".env").write_text("TAG=1\nOTHER\n", encoding, newline=newline)
    assert corpus.load(tmp_path).services["web"]["image"] == "café:1"


def test_the_files_of_a_parent_directory_are_found_with_their_variables(tmp_path: Path) -> None:
    (tmp_path / "docker-compose.yml").write_text(SIMPLE)
    (tmp_path / ".env").write_text("TAG=2")
    (tmp_path / "src").mkdir()
    project = corpus.load(tmp_path / "src")
    assert (project.directory, project.services["web"]["image"]) == (str(tmp_path), "café:2")


def test_flags_choose_the_files_the_name_and_the_profiles(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(SIMPLE)
    (tmp_path / "b.yaml").write_text("services: {job: {image: j, profiles: [p], links: [web]}}")
    (tmp_path / "other.env").write_text("TAG=3")
    flags = {"files": ["a.yaml", "b.yaml"], "env_files": ["other.env"], "name": "mine"}
    project = corpus.load(tmp_path, **flags)
    assert (project.name, project.services["web"]["image"]) == ("mine", "café:3")
    assert project.select() == ["web"]
    assert project.select(["job"]) == ["job", "web"]
    assert corpus.load(tmp_path, **flags, profiles=["p"]).select() == ["job", "web"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "the file is empty"),
        ("- a", "line 1: the top level must be a mapping"),
        ("services:\n\tweb: {}", "line 2: YAML does not allow tabs"),
        ("services: {a: {image: x}, a: {}}", 'the key "a" is set twice'),
        (
            "services: {a: {imag: x}}",
            'services.a.imag: Compose has no such key; did you mean "image"',
        ),
        ("services:\n  a:\n    image:\u00a0x\n    tty: true", "no-break space"),
        ("services: {a: }", "services.a: must be a mapping"),
        ("services: {a: {}}", "services.a: needs an image or a build"),
        ("services: {a b: {image: x}}", 'services: the name "a b"'),
        ("services: {a: {image: '${X:?set it}'}}", "services.a.image: the required variable X"),
        ("services: {a: {image: '${X'}}", 'services.a.image: "${" has no closing brace'),
        ("services: {a: {image: x, ports: [70000]}}", 'services.a.ports[0]: "70000" is not a port'),
        ("services: {a: {image: x, ports: ['1-2:1-3']}}", "differ in length"),
        ("services: {a: {image: x, ports: ['1-65535']}}", "more than 1024 ports"),
        (
            "services: {a: {image: x, mem_limit: lots}}",
            'services.a.mem_limit: "lots" is not a size',
        ),
        ("services: {a: {image: x, command: 'a \"b'}}", "services.a.command: the command has an"),
        ("services: {a: {image: x, volumes: ['v:/v']}}", 'services.a.volumes: "v" is not defined'),
        ("services: {a: {image: x, env_file: none}}", "services.a: env_file: cannot read"),
        (
            "services: {a: {image: x, depends_on: [b]}}",
            "services.a.depends_on: there is no service",
        ),
        ("services: {a: {image: x, links: [b]}, b: {image: x, links: [a]}}", "a -> b -> a"),
        ("services: {a: {extends: b}, b: {extends: a}}", "services.a.extends: forms a cycle"),
        ("include: [compose.yaml]", "include: is empty, forms a cycle"),
        ("include: ['oci://example.com/x']", "is not a local file"),
        ("x-a: &a [*a]", "contains itself"),
        ("x-a: &a {<<: *a}", "merges itself"),
        pytest.param(BOMB, "aliases expand", id="aliases"),
        pytest.param("#" * (2 << 20), "larger than 1 MiB", id="size"),
        pytest.param("x-a: " + "[" * 5000, "nest", id="depth"),
    ],
)
def test_bad_input_gets_one_sentence_with_the_file(
    tmp_path: Path, text: str, expected: str
) -> None:
    (tmp_path / "compose.yaml").write_text(text)
    with pytest.raises(ApiError) as caught:
        corpus.load(tmp_path)
    assert caught.value.message.startswith(str(tmp_path / "compose.yaml"))
    assert expected in caught.value.message
    assert "\n" not in caught.value.message


def test_variables_that_double_themselves_are_limited(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text(SIMPLE)
    (tmp_path / ".env").write_text("A=x\n" + "A=$A$A\n" * 60)
    with pytest.raises(ApiError, match=r"\.env: line \d+: variables expand to more than"):
        corpus.load(tmp_path)


def test_an_included_secret_has_the_value_of_its_own_project(tmp_path: Path) -> None:
    for name in "ab":
        (tmp_path / name).mkdir()
        (tmp_path / name / "compose.yaml").write_text(f"secrets: {{{name}: {{environment: KEY}}}}")
        (tmp_path / name / ".env").write_text(f"KEY=of-{name}")
    (tmp_path / "compose.yaml").write_text("include: [a/compose.yaml]")
    assert corpus.load(tmp_path).environment["KEY"] == "of-a"
    (tmp_path / "compose.yaml").write_text("include: [a/compose.yaml, b/compose.yaml]")
    with pytest.raises(ApiError, match="include: two projects give the variable KEY"):
        corpus.load(tmp_path)
