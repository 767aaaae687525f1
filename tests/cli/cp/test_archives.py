"""Test the file specs and tar handling of `cp`. Archives from a container are untrusted."""

from __future__ import annotations

import io
import tarfile
from pathlib import Path

import click
import pytest

from holdfast.cli.cp import archives, file_specs
from holdfast.cli.cp.file_specs import FileSpec


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("notes.txt", FileSpec("notes.txt")),
        ("/tmp/a:b", FileSpec("/tmp/a:b")),
        ("./a:b", FileSpec("./a:b")),
        ("web-1:/tmp", FileSpec("/tmp", "web-1")),
        ("shop/web-1:tmp/x:y", FileSpec("tmp/x:y", "web-1", "shop")),
    ],
)
def test_file_specs(text: str, expected: FileSpec) -> None:
    assert file_specs.parse(text) == expected


@pytest.mark.parametrize("text", ["web-1:", "a/b/c:/tmp", "shop/:/tmp"])
def test_invalid_file_specs_are_rejected(text: str) -> None:
    with pytest.raises(click.UsageError):
        file_specs.parse(text)


@pytest.mark.parametrize(
    ("member", "root", "expected_path"),
    [
        ("etc/hosts", "/etc/hosts", ""),
        ("data/a/b", "/data/", "a/b"),
        ("./a", ".", "a"),
        ("data/../../x", "/data", None),
        ("database", "/data", None),
        ("/etc/passwd", "/data", None),
    ],
)
def test_member_path_relative_to_the_root(
    member: str, root: str, expected_path: str | None
) -> None:
    assert file_specs.relative_path(member, root) == expected_path


@pytest.mark.parametrize(
    ("target", "depth", "safe"),
    [("a/b", 0, True), ("../a", 1, True), ("../a", 0, False), ("/etc", 3, False),
     ("a/../..", 2, False), ("./..", 0, False), (".", 0, True)],
)  # fmt: skip
def test_only_links_inside_the_destination_are_safe(target: str, depth: int, safe: bool) -> None:
    assert file_specs.is_safe_link(target, depth) is safe


def archive(*members: tuple[str, str, str]) -> io.BytesIO:
    """Return a tar archive. Each member is a name, a type, and its content or link target.

    The type "link" is a symbolic link, and "same" is a hard link.
    """
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, kind, text in members:
            info = tarfile.TarInfo(name)
            info.type = {"link": tarfile.SYMTYPE, "same": tarfile.LNKTYPE, "file": tarfile.REGTYPE,
                         "folder": tarfile.DIRTYPE, "pipe": tarfile.FIFOTYPE}[kind]  # fmt: skip
            if kind == "file":
                info.size = len(text)
            else:
                info.linkname = text
            tar.addfile(info, io.BytesIO(text.encode()))
    return io.BytesIO(buffer.getvalue())


def test_nothing_is_written_outside_the_destination(tmp_path: Path) -> None:
    inside, outside = tmp_path / "in", tmp_path / "out"
    outside.mkdir()
    untrusted_archive = archive(
        ("data/file", "file", "text"),
        ("data/again", "same", "data/file"),
        ("data/near", "link", "deep/er"),
        ("data/p/q", "link", "../deep"),
        ("data/p/q/up", "link", "../../out"),
        ("data/far", "link", str(outside)),
        ("data/far/x", "file", "through a link"),
        ("data/up", "link", "../out"),
        ("../out/x", "file", "by name"),
        ("data/pipe", "pipe", ""),
    )
    warnings: list[str] = []
    archives.unpack(untrusted_archive, "/data", inside, warnings.append)
    assert not list(outside.iterdir())
    assert (inside / "file").read_text() == (inside / "again").read_text() == "text"
    assert (inside / "near").readlink() == Path("deep/er")
    assert (inside / "far" / "x").read_text() == "through a link"
    assert (inside / "p" / "q").is_dir()
    assert not (inside / "p" / "q").is_symlink()
    assert len(warnings) == 5, warnings
    for link in inside.rglob("*"):
        assert link.resolve().is_relative_to(inside), link


def test_directory_tree_round_trips(tmp_path: Path) -> None:
    source = tmp_path / "source"
    (source / "a").mkdir(parents=True)
    (source / "a" / "run").write_text("#!/bin/sh")
    (source / "a" / "run").chmod(0o750)
    (source / "link").symlink_to("a/run")
    for preserve, mode in ((True, 0o750), (False, 0o755)):
        packed = io.BytesIO()
        archives.pack({"new": source}, packed, preserve=preserve)
        target = tmp_path / str(preserve)
        assert archives.unpack(io.BytesIO(packed.getvalue()), "new", target, pytest.fail) == 4
        assert (target / "link").read_text() == "#!/bin/sh"
        assert (target / "a" / "run").stat().st_mode & 0o777 == mode


def test_file_is_copied_into_an_existing_directory(tmp_path: Path) -> None:
    archives.unpack(archive(("etc/hosts", "file", "x")), "/etc/hosts", tmp_path, pytest.fail)
    archives.unpack(
        archive(("etc/hosts", "file", "y")), "/etc/hosts", tmp_path / "mine", pytest.fail
    )
    assert ((tmp_path / "hosts").read_text(), (tmp_path / "mine").read_text()) == ("x", "y")


def test_hard_link_to_a_symlink_becomes_a_symlink_if_that_is_safe(tmp_path: Path) -> None:
    stream = archive(
        ("data/sub/first", "link", "../file"),
        ("data/sub/second", "same", "data/sub/first"),
        ("data/outside", "same", "data/sub/first"),
    )
    warnings: list[str] = []
    assert archives.unpack(stream, "/data", tmp_path / "copy", warnings.append) == 2
    assert (tmp_path / "copy/sub/second").readlink() == Path("../file")
    assert warnings == ["'data/outside' points outside, to '../file': skipped"]
