"""Test how a bundle's target platform and apt sources are derived for a distribution."""

from __future__ import annotations

from bundle.target import platforms, sources_for

DEB822_SOURCES = """\
Types: deb
# where the archive of this day is
URIs: http://mirror.test/debian
Suites: bookworm bookworm-backports bookworm-updates
Components: main
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: http://others.test/apt
Suites: stable
Components: main
"""
ONE_LINE_SOURCES = """\
# deb http://mirror.test/debian bookworm contrib
deb [arch=amd64] http://mirror.test/debian bookworm main
deb http://mirror.test/security bookworm-security main
deb http://mirror.test/debian bookworm-backports main
deb-src http://mirror.test/debian bookworm main
deb http://others.test/apt others-bookworm main
"""


def test_wheels_may_need_no_newer_glibc_than_the_target_has() -> None:
    tags = platforms("arm64", 35)
    assert tags[0] == "manylinux_2_35_aarch64"
    assert "manylinux_2_17_aarch64" in tags


def test_deb822_sources_are_rewritten_for_another_release() -> None:
    sources = sources_for(DEB822_SOURCES, "bookworm", "trixie")
    assert "Suites: trixie trixie-updates" in sources
    assert "Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg" in sources
    assert "others.test" not in sources
    assert "#" not in sources


def test_one_line_sources_are_rewritten_for_another_release() -> None:
    assert sources_for(ONE_LINE_SOURCES, "bookworm", "trixie").split("\n\n") == [
        "deb [arch=amd64] http://mirror.test/debian trixie main",
        "deb http://mirror.test/security trixie-security main",
    ]


def test_sources_without_the_release_name_are_dropped() -> None:
    assert sources_for("deb http://mirror.test/debian stable main\n", "bookworm", "trixie") == ""
