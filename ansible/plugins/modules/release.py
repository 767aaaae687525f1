#!/usr/bin/python
"""Install a Holdfast release next to the existing ones, without affecting running programs.

A bundle (see `bin/bundle`) is installed as the virtual environment /opt/holdfast/RELEASE. The
manifest is written last, so a directory without one is an interrupted installation and is
recreated. The module runs on the machine's own Python, 3.10 (Ubuntu 22.04) or newer, and needs only
the standard library. A Debian package is installed with apt, and then copies its own release there.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: release
short_description: Install a release of Holdfast
description:
  - Installs the Debian packages that are missing, and the release from its bundle into a directory
    of its own. Programs keep running from the release that they were started from.
  - If it installs haproxy, it disables the service that the package starts.
  - Warns about features for which a program is too old, and fails if pods could not run.
options:
  release:
    description: The release's name, as given in the bundle's manifest.
    type: str
    required: true
  packages:
    description: Debian packages that the machine needs.
    type: list
    elements: str
    default: []
  bundle:
    description: The path of the bundle or package on the machine. It is deleted afterwards.
    type: path
    required: true
author: The Holdfast maintainers (@holdfast)
"""

EXAMPLES = r"""
- name: Install the release
  holdfast.cluster.release:
    release: 0.3.0+g1a2b3c4d-3f2a1b0c9d8e
    packages: [python3-venv]
    bundle: /var/cache/holdfast-bundle.tar
"""

RETURN = r"""
has_gateway:
  description: Whether the release has the gateway. Null if the release was not installed yet.
  returned: always
  type: bool
has_storaged:
  description: Whether the release has the storage daemon.
  returned: if the release is installed
  type: bool
packages:
  description: The packages that were missing.
  returned: always
  type: list
  elements: str
release:
  description: The release's name, as it was given.
  returned: always
  type: str
"""

ROOT = Path("/opt/holdfast")
MANIFEST = "manifest.json"
PYTHON_MIN = (3, 11)
PYTHONS = ("python3", "python3.13", "python3.12", "python3.11")
PYTHON_PACKAGE = "python3.11-venv"
"""The package to install if the distribution's default Python is too old (Ubuntu 22.04)."""
HAPROXY_UNIT = "haproxy.service"
LOCK_S = 300
"""How long to wait for the dpkg lock. A machine that has just booted may be installing updates."""
FIND_OLD_PROGRAMS = """
import json
from holdfast.api.installed_programs import survey
old = [each for each in survey(is_node=True) if each.path and each.error]
print(json.dumps([(each.program.package, each.program.is_optional, each.error) for each in old]))
"""
"""A script for the release's own Python, because each release has its own minimum versions."""


class InstallError(Exception):
    """The installation failed. The message is shown to the user."""


def run(*command: str, folder: Path = ROOT, **environment: str) -> None:
    """Run a command in `folder`. Raises InstallError with the end of its output if it fails."""
    result = subprocess.run(
        command, capture_output=True, text=True, check=False, cwd=folder,
        env={**os.environ, **environment},
    )  # fmt: skip
    if result.returncode:
        last_lines = (result.stderr.strip() or result.stdout.strip()).splitlines()[-8:]
        raise InstallError(f"`{' '.join(command[:3])} …` failed: " + "\n".join(last_lines))


def missing_packages(wanted: list[str]) -> list[str]:
    """Return the packages in `wanted` that are not installed."""
    output_format = "${Package} ${db:Status-Status}\n"
    result = subprocess.run(
        ["dpkg-query", "--show", f"--showformat={output_format}", *wanted],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    installed = {
        line.split()[0] for line in result.stdout.splitlines() if line.endswith(" installed")
    }
    return [name for name in wanted if name not in installed]


def install_packages(names: list[str], folder: Path) -> None:
    """Install packages from the bundle if it contains any, or else from the machine's sources."""
    options = ["-o", f"DPkg::Lock::Timeout={LOCK_S}"]
    if (folder / "debs").is_dir():
        source = folder / "bundle.list"
        source.write_text(f"deb [trusted=yes] file:{folder}/debs ./\n")
        lists = folder / "lists"
        lists.mkdir()
        options += [
            "-o", f"Dir::Etc::SourceList={source}",
            "-o", "Dir::Etc::SourceParts=/dev/null",
            "-o", f"Dir::State::Lists={lists}",
        ]  # fmt: skip
    run("apt-get", *options, "--quiet", "update")
    # The gateway runs its own HAProxy. A service that is already running is the administrator's.
    starts_haproxy = "haproxy" in names and not systemctl_succeeds("is-active", HAPROXY_UNIT)
    try:
        run(
            "apt-get", *options, "--quiet", "--yes", "--no-install-recommends",
            "-o", "Dpkg::Options::=--force-confold", "install", *names,
            DEBIAN_FRONTEND="noninteractive", NEEDRESTART_SUSPEND="1",
        )  # fmt: skip
    finally:
        if starts_haproxy:
            systemctl_succeeds("disable", "--now", HAPROXY_UNIT)


def systemctl_succeeds(*arguments: str) -> bool:
    """Run systemctl, and return whether it succeeded."""
    return subprocess.run(["systemctl", *arguments], capture_output=True).returncode == 0


def has_program(release: str, name: str) -> bool:
    """Return whether an installed release has the program `holdfast NAME`."""
    return any((ROOT / release).glob(f"lib/*/site-packages/holdfast/{name}/__main__.py"))


def find_python() -> str:
    """Return a Python that is new enough and can create virtual environments, or ""."""
    # ensurepip is importable only if the distribution's -venv package is installed.
    version_check = f"import sys, ensurepip; sys.exit(sys.version_info < {PYTHON_MIN})"
    for name in PYTHONS:
        executable = shutil.which(name, path="/usr/bin:/usr/local/bin")
        if (
            executable
            and subprocess.run([executable, "-c", version_check], capture_output=True).returncode
            == 0
        ):
            return executable
    return ""


def require_python(folder: Path) -> str:
    """Return the Python to use, installing it if necessary. Raises InstallError."""
    if python := find_python():
        return python
    try:
        install_packages([PYTHON_PACKAGE], folder)
    except InstallError:
        version = ".".join(map(str, PYTHON_MIN))
        raise InstallError(
            f"Holdfast needs Python {version} or newer: this machine has none, and its package"
            f" sources have no {PYTHON_PACKAGE}"
        ) from None
    return find_python()


def install(release: str, folder: Path) -> None:
    """Create the release's virtual environment from the unpacked bundle.

    Two shortcuts halve the installation time: the distribution's pip is used instead of installing
    one, and the libraries' tests are not byte-compiled.
    """
    release_dir = ROOT / release
    shutil.rmtree(release_dir, ignore_errors=True)
    run(require_python(folder), "-m", "venv", "--without-pip", str(release_dir))
    python = str(release_dir / "bin" / "python3")
    (pip,) = Path("/usr/share/python-wheels").glob("pip-*.whl")
    run(
        python, f"{pip}/pip", "--disable-pip-version-check", "--no-cache-dir", "install",
        "--quiet", "--no-compile", "-r", "requirements.txt", folder=folder,
    )  # fmt: skip
    run(python, "-m", "compileall", "-q", "-x", "/tests/", str(release_dir / "lib"))
    shutil.copyfile(folder / MANIFEST, release_dir / "manifest.new")
    run("sync", "--file-system", str(release_dir))  # flush all files before the manifest appears
    (release_dir / "manifest.new").rename(release_dir / MANIFEST)


def unpack(bundle: Path, folder: Path, release: str) -> None:
    """Extract the bundle into `folder`. Raises InstallError if it contains another release."""
    with tarfile.open(bundle) as tar:
        tar.extractall(folder)  # noqa: S202 (made by the administrator)
    actual_release = json.loads((folder / MANIFEST).read_text("utf-8"))["release"]
    if actual_release != release:
        raise InstallError(f"{bundle} holds the release {actual_release}, not {release}")


def check_versions(module: AnsibleModule, release: str) -> None:
    """Fail if a program is too old for pods, and warn if one is too old for another feature."""
    command = [str(ROOT / release / "bin/python3"), "-I", "-c", FIND_OLD_PROGRAMS]
    # A release that declares no minimum versions prints nothing.
    output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    for package, is_optional, error in json.loads(output or "[]"):
        if package in (*module.params["packages"], "systemd"):
            if not is_optional:
                module.fail_json(msg=error)
            module.warn(error)


def is_package(path: Path) -> bool:
    """Return whether a file is a Debian package, rather than a bundle."""
    with path.open("rb") as file:
        return file.read(8) == b"!<arch>\n"


def install_package(package: Path, folder: Path, release: str, missing: list[str]) -> None:
    """Install Holdfast's package with the `missing` ones, and stage its release."""
    copy = folder / "holdfast.deb"  # apt recognizes a file by its suffix
    shutil.copyfile(package, copy)
    copy.chmod(0o644)
    install_packages(["--allow-downgrades", str(copy), *missing], folder)
    run("/usr/bin/holdfast", "init", "--stage")
    if not (ROOT / release / MANIFEST).exists():
        raise InstallError(f"the package does not hold the release {release}")


def main() -> None:
    """Run the Ansible module."""
    module = AnsibleModule(
        argument_spec={
            "release": {"type": "str", "required": True},
            "packages": {"type": "list", "elements": "str", "default": []},
            "bundle": {"type": "path", "required": True},
        },
        supports_check_mode=True,
    )
    release, bundle = module.params["release"], Path(module.params["bundle"])
    missing = missing_packages(module.params["packages"])
    release_is_missing = not (ROOT / release / MANIFEST).exists()
    result = {
        "changed": bool(missing or release_is_missing),
        "packages": missing,
        "release": release,
        "has_gateway": None if release_is_missing else has_program(release, "gateway"),
    }
    to_install = [
        *(f"package {name}" for name in missing),
        *([f"release {release}"] if release_is_missing else []),
    ]
    result["diff"] = {"before": "", "after": "".join(f"{line}\n" for line in to_install)}
    if result["changed"] and not module.check_mode:
        ROOT.mkdir(mode=0o755, parents=True, exist_ok=True)
        try:
            with tempfile.TemporaryDirectory(prefix=".bundle-", dir=ROOT) as folder:
                Path(folder).chmod(0o755)  # apt reads the files as its own user
                if is_package(bundle):
                    install_package(bundle, Path(folder), release, missing)
                else:
                    unpack(bundle, Path(folder), release)
                    if missing:
                        install_packages(missing, Path(folder))
                    if release_is_missing:
                        install(release, Path(folder))
            bundle.unlink()
        except (InstallError, OSError, tarfile.TarError) as error:
            module.fail_json(msg=str(error), **result)
    if (ROOT / release / MANIFEST).exists() and (ROOT / release / "bin/python3").exists():
        check_versions(module, release)
        result["has_storaged"] = has_program(release, "storaged")
    module.exit_json(**result)


if __name__ == "__main__":
    main()
