#!/usr/bin/python
"""Run `holdfast init` or `holdfast join`, which make all decisions about a machine.

This module adds check mode and the result `changed`, and keeps secrets off the command line.
"""

from __future__ import annotations

import json
import re
import tempfile
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: machine
short_description: Run holdfast init or holdfast join
description:
  - Creates a cluster, joins one, or gives an installed machine other settings or another release.
options:
  action:
    description: V(create) and V(join) always count as a change. V(update) keeps the roles.
    type: str
    required: true
    choices: [create, join, update]
  release:
    description: The staged release to run.
    type: str
    required: true
  settings:
    description: The machine's settings, as for C(holdfast init --config).
    type: dict
    required: true
  http_proxy:
    description: The setting http_proxy, which may have a password.
    type: str
    default: ""
  token:
    description: The printed join command.
    type: str
  flags:
    description: Further flags of the command.
    type: list
    elements: str
    default: []
author: The Holdfast maintainers (@holdfast)
"""

EXAMPLES = r"""
- name: Change a setting
  holdfast.cluster.machine:
    action: update
    release: 0.3.0+g1a2b3c4d-3f2a1b0c9d8e
    settings: {max_pods: 50}
"""

RETURN = r"""
steps:
  description: What had to be done. Empty if the machine was up to date.
  returned: always
  type: str
"""

ROOT = Path("/opt/holdfast")
CURRENT = ROOT / "current"
PACKAGED = Path("/usr/lib/holdfast")
LINKED = ROOT / ".linked_by_ansible"
"""Names the release that this module last made the current one. `machine_info` reads it."""
WARNING = re.compile(r"^(?:Warning:|.+?  warning ) (.+(?:\n +→.+)?)", re.MULTILINE)
"""A warning of the command, or of its preflight check with the cure."""


def find_installer(release: str, root: Path = ROOT) -> Path | None:
    """Return the release's own command or, for a rollback to an old one, a newer release's."""
    for tree in (root / release, root / "current", PACKAGED, *sorted(root.glob("[0-9]*"))):
        manifest = tree / "manifest.json"
        if manifest.exists() and json.loads(manifest.read_bytes()).get("installer"):
            return tree / "bin/holdfast"
    return None


def call(module: AnsibleModule, settings: dict[str, object], *arguments: str) -> str:
    """Run the command with the settings, pass its warnings on, and return its standard output."""
    wanted = module.params
    installer = find_installer(wanted["release"])
    is_own = installer == ROOT / wanted["release"] / "bin/holdfast"
    if not (is_own or (installer and wanted["action"] == "update")):
        module.fail_json(
            msg=f"the release {wanted['release']} is older than these playbooks: use its own"
            " playbooks, or upgrade to a bundle or package of this checkout"
        )
    with tempfile.NamedTemporaryFile("w", dir="/run") as config:
        json.dump({**settings, "http_proxy": wanted["http_proxy"]}, config)
        config.flush()
        command = [str(installer), *arguments, f"--config={config.name}"]
        command += [f"--release={wanted['release']}", *wanted["flags"]]
        code, output, errors = module.run_command(command, data=wanted["token"])
    if code:
        module.fail_json(msg=(output + errors).strip())
    for warning in WARNING.findall(errors):
        module.warn(" ".join(warning.split()))
    return output


def main() -> None:
    """Run the Ansible module."""
    module = AnsibleModule(
        argument_spec={
            "action": {"type": "str", "required": True, "choices": ["create", "join", "update"]},
            "release": {"type": "str", "required": True},
            "settings": {"type": "dict", "required": True},
            "http_proxy": {"type": "str", "default": "", "no_log": True},
            "token": {"type": "str", "no_log": True},
            "flags": {"type": "list", "elements": "str", "default": []},
        },
        supports_check_mode=True,
    )
    action, release, settings = (module.params[name] for name in ("action", "release", "settings"))
    steps = f"{action} with the release {release} and these settings:\n"
    steps += "".join(f"+{name}: {json.dumps(value)}\n" for name, value in settings.items())
    init = ("init", "--no-token")
    is_staged = (ROOT / release / "manifest.json").exists()  # In check mode it may not be.
    if action == "update" and is_staged:
        settings.pop("roles", None)
        steps = call(module, settings, *init, "--dry-run")
    elif action == "create" and is_staged and module.check_mode:
        call(module, settings, *init, "--check")
    if steps and not module.check_mode:
        before = CURRENT.resolve().name
        try:
            call(module, settings, *(("join", "--token-file=-") if action == "join" else init))
        finally:
            if CURRENT.resolve().name != before:
                LINKED.write_text(release)
    module.exit_json(changed=bool(steps), steps=steps, diff={"prepared": steps})


if __name__ == "__main__":
    main()
