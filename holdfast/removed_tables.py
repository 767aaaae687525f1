"""The tables that earlier releases wrote out in full, and to which features now add their entries.

Like `holdfast.removed`, this module is reached only through `renamed.toml`.
"""

from holdfast.cli import main

COMMANDS = main.all_commands()
