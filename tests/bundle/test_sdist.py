"""The wheel is built from the sdist, so that must hold every file and not only a link to it."""

from __future__ import annotations

from pathlib import Path

from hatchling.builders.sdist import SdistBuilder

from bundle import ROOT


def test_the_sdist_has_the_files_that_the_command_line_shares_with_ansible() -> None:
    included = list(SdistBuilder(str(ROOT)).recurse_included_files())
    assert [item.path for item in included if Path(item.path).is_symlink()] == []
    sources = {ROOT / item.distribution_path: Path(item.path).resolve() for item in included}
    links = [path for path in (ROOT / "holdfast/cli").rglob("*") if path.is_symlink()]
    assert links and all(sources.get(link) == link.resolve() for link in links)
