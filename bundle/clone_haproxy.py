"""Entry point of `bin/update-haproxy`: give a clone's .venv Debian 13's newest HAProxy.

It needs only the standard library, so that it can run while pip fills the environment. A link is
switched to the new copy once that has run, so a gateway can reload at any time.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import sys
import tempfile
from pathlib import Path

from bundle import ROOT, BundleError
from bundle.package import haproxy
from bundle.package.commands import run
from holdfast.system.files import atomic_files
from holdfast.system.packages import outside_programs, package_files


def update(environment: Path, sources: Path | None = None) -> str:
    """Install or replace the copy, and return its version. Raises BundleError or OSError."""
    copies, link = environment / "haproxy", environment / haproxy.FILES
    for directory in (copies, link.parent):
        directory.mkdir(exist_ok=True)
    with (copies / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            tree = Path(tempfile.mkdtemp(prefix="copy-", dir=copies))
            tree.chmod(0o755)
            state = tree / "apt"
            haproxy.download(package_files.own_architecture(), sources, state, state / "debs")
            haproxy.unpack(state / "debs", tree)
            shutil.rmtree(state)
            version = outside_programs.version_in(run(tree / haproxy.LAUNCHER, "-v"))
            for path in tree.rglob("*"):
                atomic_files.sync(path)
            with atomic_files.staging(link) as staged:
                staged.symlink_to(os.path.relpath(tree / haproxy.FILES, link.parent))
            haproxy.write_launcher(environment)
        finally:
            for copy in copies.resolve().glob("copy-*"):
                if copy not in link.resolve().parents:
                    shutil.rmtree(copy)
    return version


def main() -> None:
    """Update this clone's copy."""
    os.umask(0o022)
    try:
        sys.stderr.write(f"holdfast: .venv has Debian's newest HAProxy {update(ROOT / '.venv')}\n")
    except (BundleError, OSError) as error:
        reason = error.reason if isinstance(error, BundleError) else error
        sys.exit(f"holdfast: cannot fetch HAProxy from Debian 13: {reason}")


if __name__ == "__main__":
    main()
