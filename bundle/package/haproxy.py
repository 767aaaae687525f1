"""Make the included HAProxy, for the package and for a clone: Debian 13's build, unmodified.

That build needs a newer glibc and OpenSSL than older distributions have, so it comes with all of
its libraries and their loader. The files work in any directory:

    libexec/haproxy                 a script that runs the loader
    libexec/haproxy.d/haproxy       the loader, whose file name becomes the name of the process
    libexec/haproxy.d/haproxy.bin   HAProxy, beside its libraries
    libexec/haproxy.d/fetched       the day on which these were Debian's newest versions
    libexec/haproxy.d/licenses/     their copyright files and versions

OpenSSL reads the machine's configuration and CA certificates, in /usr/lib/ssl.
"""

from __future__ import annotations

import shutil
import tempfile
import time
from pathlib import Path

from bundle import BundleError
from bundle.package import mirrors
from bundle.package.commands import run
from holdfast.system.files import atomic_files
from holdfast.system.packages import installed_programs

DISTRIBUTION = "trixie"
LAUNCHER = f"{installed_programs.SHIPPED_DIRECTORY}/haproxy"
FILES = LAUNCHER + installed_programs.FILES_SUFFIX
VERSIONS = "licenses/versions"
_LIBRARIES = {
    "libc6": ("libc.so.6", "libm.so.6"),
    "libcrypt1": ("libcrypt.so.1",),
    "libgcc-s1": ("libgcc_s.so.1",),
    "libjemalloc2": ("libjemalloc.so.2",),
    "liblua5.4-0": ("liblua5.4.so.0",),
    "libopentracing-c-wrapper0t64": ("libopentracing-c-wrapper.so.0",),
    "libopentracing1": ("libopentracing.so.1",),
    "libpcre2-8-0": ("libpcre2-8.so.0",),
    "libssl3t64": ("libssl.so.3", "libcrypto.so.3"),
    "libstdc++6": ("libstdc++.so.6",),
    "libzstd1": ("libzstd.so.1",),
    "zlib1g": ("libz.so.1",),
}
PACKAGES = ("haproxy", *_LIBRARIES, "gcc-14-base")  # The last has the license of GCC's libraries.
_SCRIPT = """\
#!/bin/sh
# HAProxy's master executes this again to reload. It must start no other process, because a shell
# that waits for one also collects the master's exited workers.
exec "$0.d/haproxy" --inhibit-cache --library-path '$ORIGIN' --argv0 "$0" "$0.d/haproxy.bin" "$@"
"""


def download(architecture: str, sources: Path | None, state: Path, folder: Path) -> None:
    """Replace `folder` with Debian's newest packages, as `mirrors.download` does."""
    mirrors.download(PACKAGES, architecture, sources, state, folder, DISTRIBUTION)


def fetched_on(downloads: Path) -> str:
    """Return the day on which `download` filled a folder, in ISO format."""
    return time.strftime("%Y-%m-%d", time.gmtime((downloads / "Packages").stat().st_mtime))


def unpack(downloads: Path, tree: Path) -> None:
    """Write `LAUNCHER` and `FILES` into `tree`, from a folder that `download` has filled."""
    files, packages = tree / FILES, sorted(downloads.glob("*.deb"))
    (files / "licenses").mkdir(parents=True)
    patterns = {name: f"lib/*/{name}" for names in _LIBRARIES.values() for name in names}
    patterns |= {f"licenses/{name}": f"share/doc/{name}/copyright" for name in PACKAGES}
    patterns |= {"haproxy": "lib/*/ld-linux-*.so.?", "haproxy.bin": "sbin/haproxy"}
    with tempfile.TemporaryDirectory(dir=tree) as root:
        for package in packages:
            run("dpkg-deb", "--extract", package, root)
        for name, pattern in patterns.items():
            found = next(Path(root, "usr").glob(pattern), None)
            if found is None:
                raise BundleError(f"Debian 13's packages for HAProxy have no file /usr/{pattern}")
            shutil.copyfile(found, files / name)
    (files / "haproxy").chmod(0o755)
    show = ("dpkg-deb", "-W", "--showformat=${Package}=${Version}\n")
    (files / VERSIONS).write_text("".join(run(*show, package) for package in packages))
    (files / installed_programs.FETCHED_FILE).write_text(fetched_on(downloads) + "\n")
    write_launcher(tree)


def write_launcher(tree: Path) -> None:
    """Replace `LAUNCHER`, which also makes running programs ask for its version again."""
    with atomic_files.staging(tree / LAUNCHER) as script:
        script.write_text(_SCRIPT)
        script.chmod(0o755)
