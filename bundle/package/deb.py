"""Write a release as a Debian package, with its control file and its documentation."""

from __future__ import annotations

import email.utils
import gzip
import hashlib
import time
from pathlib import Path

from bundle import ROOT
from bundle.package import linkage
from bundle.package.commands import run, say
from holdfast.system.files import atomic_files
from holdfast.system.packages import outside_programs, package_files
from holdfast.system.packages.outside_programs import OutsideProgram
from holdfast.system.packages.package_files import ReleaseManifest

_MAINTAINER = "The Holdfast maintainers <maintainers@holdfast.invalid>"
_DESCRIPTION = """\
container orchestrator for small teams
 Holdfast runs containers on one machine or many, with the object model and
 the API of Kubernetes. This package includes its own Python.
 .
 It starts no cluster by itself. Run "holdfast init" to create one, or
 "holdfast join" to add this machine to one."""
_COPYRIGHT = """\
Copyright The Holdfast maintainers

Holdfast is licensed under the Apache License, version 2.0, which is in
/usr/share/common-licenses/Apache-2.0.

The package also contains separate works under their own licenses:

- Python, restic, BusyBox and wg, as built for Debian 12. Their copyright
  files are in /usr/lib/holdfast/licenses. To get the source code of one, pass
  its line in the file "versions" there to "apt-get source" on Debian 12.
- HAProxy and its libraries, including glibc and OpenSSL, as built for
  Debian 13. Their copyright files and versions are in
  /usr/lib/holdfast/libexec/haproxy.d/licenses. Get their source code in the
  same way on Debian 13.
- Python packages, whose licenses are in the directories
  /usr/lib/holdfast/lib/python3.11/site-packages/*.dist-info.
"""
_FROM_DOCKER = ("containerd", "runc")
"""The packages that Docker's containerd.io replaces. Installing them would remove Docker."""


def depends() -> tuple[str, ...]:
    """Return the entries of the Depends field: all that the release needs and does not ship."""
    programs = {each.package: each for each in outside_programs.PROGRAMS if not each.is_shipped}
    return (*linkage.LIBRARIES, "ca-certificates", *map(_relation, programs.values()))


def file_name(manifest: ReleaseManifest) -> str:
    """Return the name of a release's package file."""
    return f"holdfast_{manifest.release}_{manifest.architecture}.deb"


def files(tree: Path) -> list[Path]:
    """Return the regular files below a directory, in a fixed order."""
    paths = sorted(tree.rglob("*"), key=str)
    return [path for path in paths if path.is_file() and not path.is_symlink()]


def write(
    tree: Path, manifest: ReleaseManifest, out: Path, *, fast: bool, changed_at: int = 0
) -> Path:
    """Package the release in `tree`, which is moved to a sibling. Return the file in `out`.

    `changed_at` replaces the checkout's `source_date`.
    """
    root, changed_at = tree.with_name("package"), changed_at or source_date()
    version = debian_version(manifest.release, changed_at)
    for directory in ("DEBIAN", "usr/bin", "usr/lib", "usr/share/doc/holdfast"):
        (root / directory).mkdir(parents=True)
    (tree / package_files.MANIFEST).write_text(manifest.text() + "\n")
    tree.rename(root / package_files.RELEASE_DIRECTORY)
    (root / "usr/bin/holdfast").symlink_to("../lib/holdfast/bin/holdfast")
    _write_documentation(root / "usr/share/doc/holdfast", version, changed_at)
    with (root / "DEBIAN/md5sums").open("w") as sums:
        for path in files(root / "usr"):
            checksum = hashlib.md5(path.read_bytes(), usedforsecurity=False).hexdigest()
            sums.write(f"{checksum}  {path.relative_to(root)}\n")
    (root / "DEBIAN/control").write_text(_control(manifest, version))
    run("find", root, "-exec", "touch", "--no-dereference", f"--date=@{changed_at}", "{}", "+")
    say(f"compressing {manifest.release}")
    out.mkdir(parents=True, exist_ok=True)
    with atomic_files.staging(out / file_name(manifest)) as unfinished:
        run(
            *("env", f"SOURCE_DATE_EPOCH={changed_at}", "dpkg-deb", "--root-owner-group"),
            *(("-Zzstd", "-z1") if fast else ("-Zxz",)),
            *("--no-uniform-compression", "--build", root, unfinished),
        )
    return out / file_name(manifest)


def debian_version(release: str, changed_at: int) -> str:
    """Return a release's version for apt. It has the time, so that later commits sort higher."""
    number, _, build = release.replace("-", ".").partition("+")
    return f"{number}+{time.strftime('%Y%m%d%H%M%S', time.gmtime(changed_at))}.{build}"


def _relation(program: OutsideProgram) -> str:
    relation = f"{program.package} (>= {program.minimum})" if program.minimum else program.package
    docker = f" | containerd.io (>= {outside_programs.CONTAINERD.minimum})"
    return relation + docker if program.package in _FROM_DOCKER else relation


def _control(manifest: ReleaseManifest, version: str) -> str:
    fields = {
        "Package": "holdfast",
        "Version": version,
        "Architecture": manifest.architecture,
        "Maintainer": _MAINTAINER,
        "Installed-Size": manifest.size_bytes >> 10,
        "Depends": ", ".join(manifest.packages),
        # HAProxy faces the internet, so the distribution's, with its updates, is worth having.
        "Recommends": _relation(outside_programs.HAPROXY),
        "Suggests": _relation(outside_programs.RESTIC),
        "Section": "admin",
        "Priority": "optional",
        package_files.CONTROL_FIELD: manifest.text(),
        "Description": _DESCRIPTION,
    }
    return "".join(f"{name}: {value}\n" for name, value in fields.items() if value)


def _write_documentation(directory: Path, version: str, changed_at: int) -> None:
    entry = (
        f"holdfast ({version}) stable; urgency=medium\n\n  * NEWS.gz lists the changes.\n\n"
        f" -- {_MAINTAINER}  {email.utils.formatdate(changed_at)}\n"
    )
    news = (ROOT / "CHANGELOG.md").read_bytes()
    (directory / "copyright").write_text(_COPYRIGHT)
    (directory / "changelog.gz").write_bytes(gzip.compress(entry.encode(), mtime=0))
    (directory / "NEWS.gz").write_bytes(gzip.compress(news, mtime=0))


def source_date() -> int:
    """Return the time of the commit, which `git archive` gives to all files."""
    if (ROOT / ".git").exists():
        return int(run("git", f"--git-dir={ROOT / '.git'}", "log", "-1", "--format=%ct"))
    return int((ROOT / "pyproject.toml").stat().st_mtime)
