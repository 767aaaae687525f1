#!/usr/bin/python
"""Report which parts of Holdfast a machine has. Changes nothing."""

from __future__ import annotations

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: machine_info
short_description: Report the state of Holdfast on a machine
description:
  - Reports which parts of Holdfast are installed.
options: {}
author: The Holdfast maintainers (@holdfast)
"""

EXAMPLES = r"""
- name: Inspect the machine
  holdfast.cluster.machine_info:
  register: holdfast_machine
"""

RETURN = r"""
release:
  description: The release that programs are started from. Empty if none is installed.
  returned: always
  type: str
self_installed:
  description: Whether that release came from C(holdfast upgrade), C(init) or C(join).
  returned: always
  type: bool
control:
  description: Whether the machine has a control node's data.
  returned: always
  type: bool
node:
  description: Whether the machine has joined as a node.
  returned: always
  type: bool
joining:
  description: Whether the control node has begun to join, but not finished.
  returned: always
  type: bool
installed:
  description: Whether the machine has Holdfast's units.
  returned: always
  type: bool
unfinished:
  description: The command that was interrupted (V(init), V(join) or V(leave)), or empty.
  returned: always
  type: str
"""

CURRENT = Path("/opt/holdfast/current")
CONTROL = Path("/var/lib/holdfast/control")
STORES = ("store.db", "store.json")
NODE = Path("/var/lib/holdfast/node/credentials/tls.crt")
UNFINISHED = Path("/etc/holdfast/unfinished")


def is_self_installed(current: Path) -> bool:
    """Return whether the current release exists, and Ansible did not link it."""
    linked = current.with_name(".linked_by_ansible")
    if not (current / "manifest.json").exists():
        return False
    return not linked.exists() or linked.read_text("utf-8") != current.resolve().name


def main() -> None:
    """Run the Ansible module."""
    module = AnsibleModule(argument_spec={}, supports_check_mode=True)
    is_joining = (CONTROL / "joining.json").exists()
    module.exit_json(
        changed=False,
        release=CURRENT.resolve().name if CURRENT.is_symlink() else "",
        self_installed=is_self_installed(CURRENT),
        control=any((CONTROL / name).exists() for name in STORES) and not is_joining,
        node=NODE.exists(),
        joining=is_joining,
        installed=any(Path("/etc/systemd/system").glob("holdfast-*.service")),
        unfinished=UNFINISHED.read_text().partition(" ")[0] if UNFINISHED.exists() else "",
    )


if __name__ == "__main__":
    main()
