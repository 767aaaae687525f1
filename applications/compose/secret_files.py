"""Find the mounted secrets that a deploy would replace with files that only this machine has (I23).

They are values like those of an env file, so `value_rule`'s answers apply to them too.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.applications.compose.value_rule import Disagreement, Objection
from holdfast.applications.model import descriptions, names, overrides

if TYPE_CHECKING:
    from holdfast.applications.compose.loader import ProjectFiles
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.model.descriptions import Description


class ChangedSecret(NamedTuple):
    """A secret file of one service."""

    service: str
    key: str
    """Its key among the service's values."""
    path: str
    """Its path, relative to the project's folder."""
    earlier: bytes
    """Its contents in the last release."""

    @property
    def disagreement(self) -> Disagreement:
        """The reason to stop over it."""
        return Disagreement(Objection.REPLACES, "", self.path)


def changed(
    project: ComposeProject, files: ProjectFiles, description: Description, previous: Description
) -> Iterator[ChangedSecret]:
    """Yield the secret files that Git does not track, and that differ from the last release's."""
    deployed = {key: own.files[key] for own in previous.values.services for key in own.files}
    declared = {
        f"secrets/{names.file_key(name)}": secret.get("file", "")
        for name, secret in project.model.get("secrets", {}).items()
    }
    for service in description.spec.services:
        contents = descriptions.values_of(description, service.name).files
        earlier = deployed | {**descriptions.values_of(previous, service.name).files}
        for mount in (each for each in service.mounts if not each.plain):
            for file in mount.files:
                bound = mount.folder and posixpath.join(project.directory, mount.folder, file.path)
                path = posixpath.normpath(bound) if bound else declared.get(file.key)
                differs = earlier.get(file.key, contents[file.key]) != contents[file.key]
                if path and differs and not files.is_tracked(path):
                    shown = posixpath.relpath(path, project.directory)
                    yield ChangedSecret(service.name, file.key, shown, earlier[file.key])


def kept(description: Description, secrets: Iterable[ChangedSecret]) -> Description:
    """Return a description in which some secret files have their earlier contents."""
    result = overrides.editable(description)
    for secret in secrets:
        overrides.own_values(result, secret.service).files[secret.key] = secret.earlier
    return result
