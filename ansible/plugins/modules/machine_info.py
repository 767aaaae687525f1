#!/usr/bin/python
"""Report which parts of Holdfast a machine has, and root's capabilities. Changes nothing."""

from __future__ import annotations

import json
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: machine_info
short_description: Report the state of Holdfast on a machine
description:
  - Reports which parts of Holdfast are installed, and whether root has CAP_SYS_RESOURCE.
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
protects:
  description:
    - Whether root may protect processes from the kernel's out-of-memory killer (CAP_SYS_RESOURCE).
      Machines that are containers themselves often may not.
  returned: always
  type: bool
"""

CURRENT = Path("/opt/holdfast/current")
CONTROL = Path("/var/lib/holdfast/control")
STORES = ("store.db", "store.json")
NODE = Path("/var/lib/holdfast/node/credentials/tls.crt")
CAP_SYS_RESOURCE = 24


def capable(status: str, capability: int) -> bool:
    """Return whether a process has a capability, given the text of its /proc/PID/status."""
    fields = dict(line.split(":", 1) for line in status.splitlines() if ":" in line)
    return bool(int(fields["CapEff"], 16) >> capability & 1)


def is_self_installed(current: Path) -> bool:
    """Return whether the current release is a package's, and Ansible did not link it."""
    manifest, linked = current / "manifest.json", current.with_name(".linked_by_ansible")
    # The manifest of a bundle, which only Ansible installs, has no size.
    if not manifest.exists() or "size_bytes" not in json.loads(manifest.read_bytes()):
        return False
    return not linked.exists() or linked.read_text("utf-8") != current.resolve().name


def main() -> None:
    """Run the Ansible module."""
    module = AnsibleModule(argument_spec={}, supports_check_mode=True)
    module.exit_json(
        changed=False,
        release=CURRENT.resolve().name if CURRENT.is_symlink() else "",
        self_installed=is_self_installed(CURRENT),
        control=any((CONTROL / name).exists() for name in STORES),
        node=NODE.exists(),
        protects=capable(Path("/proc/self/status").read_text("ascii"), CAP_SYS_RESOURCE),
    )


if __name__ == "__main__":
    main()
