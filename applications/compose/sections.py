"""The keys of a Compose file that the loader needs even for a project's outline.

Pure module: no I/O, clock or randomness.
"""

RESOURCE_SECTIONS = ("networks", "volumes", "secrets", "configs")
SECTIONS = ("services", *RESOURCE_SECTIONS)
EXTENSION = "x-holdfast"
DEFAULT_CONTEXT = "default context"
"""The key under which the loader passes the directory of a `build` that may have no context."""
