"""A product-only bundle has a stable name, and its script needs little of the target machine."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from bundle import ROOT, BundleError
from bundle.package import layers, mirrors, source

pytestmark = pytest.mark.integration

IMPORT_AS_PYTHON_3_10 = """
import ast, contextlib, datetime, enum, sys, typing
del contextlib.chdir, datetime.UTC, enum.StrEnum, typing.assert_never
sys.modules["tomllib"] = None
import bundle.package.on_target
for name, module in list(sys.modules.items()):
    if name.startswith(("bundle", "holdfast")):
        ast.parse(open(module.__file__, "rb").read(), feature_version=(3, 10))
        assert "Self" not in vars(module), name
"""


def test_the_build_needs_only_the_standard_library_of_python_3_10() -> None:
    subprocess.run([sys.executable, "-BS", "-c", IMPORT_AS_PYTHON_3_10], cwd=ROOT, check=True)


def test_the_same_source_gives_the_same_name(tmp_path: Path) -> None:
    name = source.write(tmp_path / "first")
    assert source.write_bundle(tmp_path / "second") == name
    assert source.write(tmp_path / "third", "haproxy=2.6") != name
    assert (tmp_path / "second" / source.BUNDLED / layers.SITE_PACKAGES / "holdfast").is_dir()


def test_a_failed_build_prints_one_line_and_leaves_nothing(tmp_path: Path) -> None:
    folder, apt_get = tmp_path / "bundle", tmp_path / "apt-get"
    manifest = json.dumps({"release": source.write_bundle(folder)})
    (folder / "manifest.json").write_text(manifest)
    apt_get.write_text("#!/bin/sh\necho 'E: The mirror is down' >&2; exit 100")
    apt_get.chmod(0o755)
    before = set(folder.iterdir())
    environment = {"PATH": f"{tmp_path}:{os.defpath}"}
    result = subprocess.run(
        ["sh", folder / "build"], env=environment, capture_output=True, text=True
    )
    assert result.returncode == 1
    assert result.stderr == "Cannot build Holdfast's package: apt: The mirror is down\n"
    assert set(folder.iterdir()) == before


def test_the_address_of_debians_archive_comes_from_the_template() -> None:
    sources = mirrors.archive_sources("Suite: sid\nBaseURI: http://mirror.test/debian/\n")
    main, security = sources.split("\n\n")
    assert "URIs: http://mirror.test/debian\nSuites: bookworm\n" in main
    assert "URIs: http://mirror.test/debian-security\nSuites: bookworm-security\n" in security
    assert sources.count("Signed-By:\n -----BEGIN PGP PUBLIC KEY BLOCK-----\n .\n") == 2
    with pytest.raises(BundleError, match="does not name Debian's archive"):
        mirrors.archive_sources("Suite: sid\n")
