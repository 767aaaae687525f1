"""An apt source with empty packages, for the tests of what a bundle holds."""

from __future__ import annotations

import subprocess
from pathlib import Path

from bundle.debs import stanza


def source(tmp_path: Path, *packages: tuple[str, str, str]) -> str:
    """Return an apt source with empty packages, each a (name, version, extra control fields)."""
    folder = tmp_path / "repository"
    folder.mkdir()
    for name, version, extra_fields in packages:
        control = tmp_path / name / "DEBIAN" / "control"
        control.parent.mkdir(parents=True)
        control.write_text(
            f"Package: {name}\nVersion: {version}\nArchitecture: all\nDescription: a test\n"
            f"Maintainer: nobody <nobody@example.test>\n{extra_fields}"
        )
        subprocess.run(["dpkg-deb", "--build", tmp_path / name, folder], check=True)
    (folder / "Packages").write_text("\n".join(map(stanza, sorted(folder.glob("*.deb")))))
    return f"deb [trusted=yes] file:{folder} ./"
