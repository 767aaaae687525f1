"""Download and verify a bundle's Debian packages with apt, for any release that has apt sources.

apt runs in a private directory in which nothing counts as installed, so the result is complete even
for a minimal machine. The directory is kept between runs and holds only the newest packages.
"""

from __future__ import annotations

import hashlib
import os
import platform
import re
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from bundle import BundleError
from bundle.target import is_deb822, sources_for
from holdfast.system.network import proxy_variables

_SOURCES_HINT = "--sources FILE names other apt sources"
# Clear the host's apt hooks and extra architectures, which apply only to its own packages.
_CONFIG = """
#clear APT::Architectures;
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
#clear APT::Install;
#clear AptCli::Hooks;
#clear DPkg::Pre-Invoke;
#clear DPkg::Post-Invoke;
#clear DPkg::Pre-Install-Pkgs;
APT::Architecture "{architecture}";
APT::Architectures {{ "{architecture}"; }};
APT::Install-Recommends "false";
APT::Immediate-Configure "false";
APT::Sandbox::User "";
Acquire::Languages "none";
Acquire::IndexTargets::deb::DEP-11::DefaultEnabled "false";
Acquire::IndexTargets::deb::CNF::DefaultEnabled "false";
Acquire::IndexTargets::deb::Contents-deb::DefaultEnabled "false";
Acquire::IndexTargets::deb-src::Sources::DefaultEnabled "false";
Acquire::Retries "2";
Dir::State "{directory}/state";
Dir::State::status "{directory}/status";
Dir::Log "{directory}";
Dir::Cache "{directory}/cache";
Dir::Cache::pkgcache "pkgcache.bin";
Dir::Etc::SourceList "/dev/null";
Dir::Etc::SourceParts "{directory}/sources.list.d";
Dir::Etc::Preferences "/dev/null";
Dir::Etc::PreferencesParts "/dev/null";
"""


def host_codename() -> str:
    """Return the codename of this machine's distribution."""
    return platform.freedesktop_os_release().get("VERSION_CODENAME", "")


@dataclass(frozen=True, slots=True)
class Package:
    """A package that apt selected."""

    name: str
    version: str
    """The full version, including the epoch."""
    architecture: str

    @property
    def cached(self) -> str:
        """Return the file name that apt uses, in which the epoch's colon is written as %3a."""
        return f"{self.name}_{self.version.replace(':', '%3a')}_{self.architecture}.deb"

    @property
    def file(self) -> str:
        """Return the file name that the distribution uses, which omits the epoch."""
        return f"{self.name}_{self.version.rpartition(':')[2]}_{self.architecture}.deb"


class Apt:
    """A private apt installation for one release and architecture.

    `directory` is kept for the next run, and `sources` holds the contents of apt source files. If
    apt fails, the methods raise an error with apt's message.
    """

    def __init__(self, directory: Path, architecture: str, sources: Sequence[str]) -> None:
        if shutil.which("apt-get") is None:
            raise BundleError(
                "packing Debian packages needs apt: run it on a Debian or Ubuntu machine"
            )
        self._files = directory / "files"
        for part in ("state/lists/partial", "cache/archives/partial", "sources.list.d", "files"):
            (directory / part).mkdir(parents=True, exist_ok=True)
        (directory / "status").touch()
        sources_dir = directory / "sources.list.d"
        for path in sources_dir.iterdir():
            path.unlink()
        for number, text in enumerate(sources):
            suffix = "sources" if is_deb822(text) else "list"
            (sources_dir / f"{number}.{suffix}").write_text(text + "\n")
        self._configuration = directory / "apt.conf"
        self._configuration.write_text(
            _CONFIG.format(architecture=architecture, directory=directory)
        )

    def choose(self, wanted: Sequence[str]) -> list[Package]:
        """Return the packages and all of their dependencies, as for an empty machine."""
        try:
            self._run("update", "--error-on=any")
        except BundleError as error:
            raise BundleError(str(error), _SOURCES_HINT) from None
        planned = self._run("install", "--simulate", *wanted)
        matches = re.findall(
            r"^Inst (\S+) (?:\[\S+\] )?\((\S+) .*\[(\S+)\]\)", planned, re.MULTILINE
        )
        return [Package(*match) for match in sorted(matches)]

    def fetch_only(self, names: Sequence[str], folder: Path) -> None:
        """Replace a directory with a repository of these packages, without their dependencies."""
        chosen = [package for package in self.choose(names) if package.name in names]
        shutil.rmtree(folder, ignore_errors=True)
        self.fetch(chosen, folder)

    def fetch(self, packages: Sequence[Package], folder: Path) -> None:
        """Download the packages into a directory, as a repository that apt can install from."""
        exact = [f"{package.name}={package.version}" for package in packages]
        self._run("download", *exact)  # Files that are already there are only verified.
        folder.mkdir()
        stanzas = []
        for package in packages:
            shutil.copyfile(self._files / package.cached, folder / package.file)
            stanzas.append(stanza(folder / package.file))
        (folder / "Packages").write_text("\n".join(stanzas))
        needed_files = {package.cached for package in packages}
        for path in self._files.glob("*.deb"):
            if path.name not in needed_files:
                path.unlink()

    def _run(self, *arguments: str) -> str:
        command = ["apt-get", "-c", str(self._configuration), "-q", *arguments]
        environment = {**os.environ, **proxy_variables.for_child(os.environ), "LC_ALL": "C.UTF-8"}
        result = subprocess.run(
            command, cwd=self._files, env=environment, capture_output=True, text=True
        )
        if result.returncode:
            errors = [line[3:] for line in result.stderr.splitlines() if line.startswith("E: ")]
            raise BundleError("apt: " + (errors[0] if errors else result.stderr.strip()))
        return result.stdout


def stanza(path: Path) -> str:
    """Return a package's entry in the repository index: its control fields, size and hash."""
    fields = subprocess.run(
        ["dpkg-deb", "--field", str(path)], capture_output=True, text=True, check=True
    ).stdout
    data = path.read_bytes()
    digest = hashlib.sha256(data).hexdigest()
    return f"Filename: ./{path.name}\nSize: {len(data)}\nSHA256: {digest}\n{fields}"


def host_sources(distribution: str) -> list[str]:
    """Return this machine's apt sources for its own release, rewritten for `distribution`.

    Raises an error if the machine has no such source.
    """
    codename = host_codename()
    etc = Path("/etc/apt")
    files = [etc / "sources.list", *sorted((etc / "sources.list.d").glob("*"))]
    texts = [
        sources_for(path.read_text(), codename, distribution)
        for path in files
        if path.suffix in (".list", ".sources") and path.exists()
    ]
    if not any(texts):
        raise BundleError(f"no apt source of this machine is for {codename}", _SOURCES_HINT)
    return [text for text in texts if text]
