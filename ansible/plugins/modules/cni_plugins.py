#!/usr/bin/python
"""Link the distribution's CNI plugins into the directory where containerd looks for them.

Debian and Ubuntu install the plugins in /usr/lib/cni, but containerd looks in /opt/cni/bin by
default. Debian's containerd configuration overrides that default. Ubuntu ships no configuration,
and the one that `containerd config default` writes names /opt/cni/bin. This module runs on the
managed machine, with Python 3.10 or newer. `holdfast init` and `join` import it through a link, so
only `main` may import Ansible.
"""

from __future__ import annotations

import re
from pathlib import Path

DOCUMENTATION = r"""
module: cni_plugins
short_description: Make the CNI plugins available to containerd
description:
  - Links each CNI plugin that pods need, and that containerd would not find, from /usr/lib/cni
    into containerd's plugin directory. Existing plugins and containerd's configuration stay as
    they are.
options: {}
author: The Holdfast maintainers (@holdfast)
"""

EXAMPLES = r"""
- name: Link the CNI plugins
  holdfast.cluster.cni_plugins:
"""

RETURN = r"""
links:
  description: The links that were missing.
  returned: always
  type: list
  elements: str
"""

PLUGINS = ("bandwidth", "bridge", "host-local", "loopback", "portmap")
PACKAGED = Path("/usr/lib/cni")
DEFAULT = Path("/opt/cni/bin")


def directories(dump: str) -> list[Path]:
    """Return the plugin directories in the output of `containerd config dump`.

    containerd 2.1 added the list `bin_dirs`; a `bin_dir` that is set takes precedence.
    """
    for key in ("bin_dir", "bin_dirs"):
        setting = re.search(rf"^\s*{key} = (.*)$", dump, re.MULTILINE)
        if setting and (paths := re.findall(r"""["'](/[^"']*)["']""", setting[1])):
            return [Path(text) for text in paths]
    return [DEFAULT]


def missing(searched: list[Path]) -> list[Path]:
    """Return the links to create, in the first of the directories that containerd searches."""
    return [
        searched[0] / name
        for name in PLUGINS
        if not any((directory / name).exists() for directory in searched)
    ]


def create(link: Path) -> None:
    """Link one plugin. Raises OSError."""
    link.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    link.unlink(missing_ok=True)  # a link whose target is gone
    link.symlink_to(PACKAGED / link.name)


def main() -> None:
    """Run the Ansible module."""
    from ansible.module_utils.basic import AnsibleModule

    module = AnsibleModule(argument_spec={}, supports_check_mode=True)
    _, dump, _ = module.run_command(["containerd", "config", "dump"], check_rc=True)
    links = missing(directories(dump))
    for link in links:
        target = PACKAGED / link.name
        if not target.exists():
            module.fail_json(msg=f"{target} is missing: reinstall containernetworking-plugins")
        if module.check_mode:
            continue
        try:
            create(link)
        except OSError as error:
            module.fail_json(msg=f"cannot link {link} to {target}: {error.strerror}")
    module.exit_json(changed=bool(links), links=[str(link) for link in links])


if __name__ == "__main__":
    main()
