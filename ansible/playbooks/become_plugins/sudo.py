"""Extend Ansible's become method `sudo` to sudo-rs, which is the sudo of Ubuntu 26.04.

sudo-rs wraps the prompt that it is given, as in "[sudo: PROMPT] Password: ", so Ansible waits for
it in vain. A plugin beside the playbooks replaces the built-in one of the same name. Naming another
method in the plays would instead override the user's choice, such as `--become-method=su`.
"""

from __future__ import annotations

import sys
from typing import Any

from ansible.plugins.loader import become_loader

# An import would find this module, which Ansible loads under the built-in one's name.
_Sudo: Any = become_loader.get("ansible.builtin.sudo", class_only=True)
DOCUMENTATION = sys.modules[_Sudo.__module__].DOCUMENTATION


class BecomeModule(_Sudo):  # type: ignore[misc]
    """Recognizes the prompts and errors of both implementations."""

    fail = (*_Sudo.fail, "Authentication failed, try again")
    missing = (*_Sudo.missing, "interactive authentication is required")

    def check_password_prompt(self, b_output: bytes) -> bool:
        """Return whether the output asks for the password."""
        return bool(super().check_password_prompt(b_output.replace(b"[sudo: ", b"")))
