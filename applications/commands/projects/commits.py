"""Name the Git commit from which a release is made."""

from __future__ import annotations

import asyncio

from holdfast.applications.commands.projects import repositories


async def describe(directory: str) -> str:
    """Return the commit of a folder, with "-dirty" if it has changes, or "" without one."""
    # Without a matching tag, this prints the commit's abbreviated ID.
    flags = "--always", "--dirty", "--exclude=*", "--abbrev=10"
    return (await asyncio.to_thread(repositories.ask, directory, "describe", *flags)).strip()
