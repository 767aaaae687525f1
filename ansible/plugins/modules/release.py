#!/usr/bin/python
"""Install Holdfast's Debian package, and stage its release beside the running one.

The module runs on the machine's own Python, 3.10 (Ubuntu 22.04) or newer.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: release
short_description: Install the Debian package of Holdfast
description:
  - Installs the package with apt, which may neither remove a package nor follow recommendations.
    Programs keep running from the release that they were started from.
  - If the bundle holds only the source, the package is built on the machine first.
options:
  release:
    description: The release's name, as given in the manifest.
    type: str
    required: true
  packages:
    description: Further Debian packages that the machine needs.
    type: list
    elements: str
    default: []
  bundle:
    description: The path of the bundle or package on the machine. It is deleted afterwards.
    type: path
    required: true
  http_proxy:
    description: The URL of the proxy for downloads.
    type: str
    default: ""
  no_proxy:
    description: The destinations that are reached without the proxy.
    type: list
    elements: str
    default: []
author: The Holdfast maintainers (@holdfast)
"""

EXAMPLES = r"""
- name: Install the release
  holdfast.cluster.release:
    release: 0.3.0+g1a2b3c4d-3f2a1b0c9d8e
    bundle: /var/cache/holdfast-bundle.tar
"""

RETURN = r"""
is_staged:
  description: Whether the machine had the release already.
  returned: always
  type: bool
"""

ROOT = Path("/opt/holdfast")
LOCK_S = 300
"""How long to wait for apt's locks. A machine that has just booted may be installing updates."""
APT_GET = ("apt-get", "--quiet", "--yes", f"--option=DPkg::Lock::Timeout={LOCK_S}")
INSTALL = (
    *("install", "--no-remove", "--no-install-recommends", "--no-install-suggests"),
    *("--allow-downgrades", "--option=Dpkg::Options::=--force-confold"),
)
ENVIRONMENT = {"DEBIAN_FRONTEND": "noninteractive", "NEEDRESTART_SUSPEND": "1", "LC_ALL": "C.UTF-8"}


class InstallError(Exception):
    """The installation failed. The message is shown to the user."""


def run(*command: str | Path) -> str:
    """Return a command's output. Raises InstallError with its last lines if it fails."""
    result = subprocess.run(
        command, input="", capture_output=True, text=True, env=os.environ | ENVIRONMENT
    )
    if result.returncode:
        last_lines = (result.stdout + result.stderr).strip().splitlines()[-12:]
        raise InstallError(f"{command[0]} failed: " + "\n".join(last_lines))
    return result.stdout


def missing_packages(wanted: list[str]) -> list[str]:
    """Return the packages in `wanted` that no installed package is or provides."""
    listing = run("dpkg-query", "--show", "-f=${db:Status-Status} ${Package} ${Provides}\n")
    rows = (line.replace(",", " ").split() for line in listing.splitlines())
    provided = {name for status, *names in rows if status == "installed" for name in names}
    return [name for name in wanted if name not in provided]


def install_packages(names: list[str], folder: Path) -> None:
    """Install packages from the bundle if it contains any, or else from the machine's sources."""
    options = []
    if (folder / "debs").is_dir():
        (folder / "bundle.list").write_text(f"deb [trusted=yes] file:{folder}/debs ./\n")
        (folder / "lists").mkdir()
        options = [
            f"--option=Dir::Etc::SourceList={folder}/bundle.list",
            "--option=Dir::Etc::SourceParts=/dev/null",
            f"--option=Dir::State::Lists={folder}/lists",
        ]
    update_lists(options)
    run(*APT_GET, *options, *INSTALL, *names)


def update_lists(options: list[str]) -> None:
    """Update apt's lists, for whose lock apt does not wait. If it fails, the old ones may do."""
    deadline = time.monotonic() + LOCK_S
    while True:
        try:
            run(*APT_GET, *options, "update")
        except InstallError as error:
            if "Could not get lock" in str(error) and time.monotonic() < deadline:
                time.sleep(1)
                continue
        return


def install(bundle: Path, folder: Path, missing: list[str], *, is_staged: bool) -> None:
    """Install the `missing` packages and, unless its release is staged, Holdfast's."""
    package = folder / "holdfast.deb"  # apt recognizes a file by its suffix.
    with bundle.open("rb") as file:
        is_package = file.read(8) == b"!<arch>\n"
    if is_package:
        run("install", "--mode=644", bundle, package)
    else:
        run("tar", "--extract", "--file", bundle, "--directory", folder)
    if is_staged:
        install_packages(missing, folder)
        return
    if not package.exists():
        run("sh", folder / "build")
    install_packages([str(package), *missing], folder)
    run("/usr/bin/holdfast", "init", "--stage")


def main() -> None:
    """Run the Ansible module."""
    module = AnsibleModule(
        argument_spec={
            "release": {"type": "str", "required": True},
            "packages": {"type": "list", "elements": "str", "default": []},
            "bundle": {"type": "path", "required": True},
            "http_proxy": {"type": "str", "default": "", "no_log": True},
            "no_proxy": {"type": "list", "elements": "str", "default": []},
        },
        supports_check_mode=True,
    )
    release, bundle = module.params["release"], Path(module.params["bundle"])
    if proxy := module.params["http_proxy"]:
        direct = ",".join(module.params["no_proxy"])
        os.environ.update(http_proxy=proxy, https_proxy=proxy, no_proxy=direct)
    missing, manifest = (
        missing_packages(module.params["packages"]),
        ROOT / release / "manifest.json",
    )
    is_staged = manifest.exists()
    added = "".join(f"package {name}\n" for name in missing)
    added += "" if is_staged else f"release {release}\n"
    if added and not module.check_mode:
        try:
            # Unlike /tmp, this is on a disk and allows programs to run.
            with tempfile.TemporaryDirectory(prefix=".holdfast-", dir=ROOT.parent) as folder:
                Path(folder).chmod(0o755)  # apt reads the files as its own user.
                install(bundle, Path(folder), missing, is_staged=is_staged)
        except (InstallError, OSError) as error:
            module.fail_json(msg=str(error))
        finally:
            bundle.unlink(missing_ok=True)
        if not manifest.exists():
            module.fail_json(msg=f"the package does not hold the release {release}")
    module.exit_json(changed=bool(added), is_staged=is_staged, diff={"before": "", "after": added})


if __name__ == "__main__":
    main()
