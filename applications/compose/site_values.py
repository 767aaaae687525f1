"""Decide a site's variables from the env file of `deploy`, or from the dashboard's form.

A site has one env file, whatever its path is on each machine. What the cluster has for that file is
the site's described variables.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import ApplicationValues
from holdfast.applications.compose.description import SiteFlags, describe_site
from holdfast.applications.compose.known_values import KnownValues, ValueLedger
from holdfast.applications.compose.stored_values import record_of
from holdfast.applications.compose.value_scopes import EnvFile
from holdfast.applications.model import descriptions, overrides
from holdfast.applications.model.templates import to_bytes, to_text

if TYPE_CHECKING:
    from holdfast.applications.model.descriptions import Description


class SiteValues:
    """The variables that a site gets from one env file."""

    def __init__(
        self,
        known: KnownValues,
        previous: Description | None,
        path: str,
        given: Mapping[str, bytes],
        *,
        is_tracked: bool = False,
        only_sets: bool = False,
    ) -> None:
        """With `only_sets`, as in a form, the variables that are not `given` stay."""
        earlier = previous and _as_env_file(previous, path)
        known = known._replace(previous=earlier, is_deploy=True, is_first=previous is None)
        assigned = {name: to_text(value) for name, value in given.items()}
        self.ledger, self._path = ValueLedger(known), path
        scope = self.ledger.scope({})
        if only_sets:
            assigned = ValueLedger(known).env_file(path, None, scope, {}) | assigned
        file = EnvFile(path, assigned, {}, is_tracked)
        self._variables = self.ledger.env_file(path, file, scope, {})

    def describe(
        self, flags: SiteFlags, previous: Description | None
    ) -> tuple[Description, list[str]]:
        """Return the site's description with these variables, and the warnings. Raises ApiError."""
        variables = {name: to_bytes(value) for name, value in self._variables.items()}
        description, warnings = describe_site(flags._replace(variables=variables), previous)
        self.ledger.note_service(flags.name, {}, dict.fromkeys(variables, self._path))
        overrides.own_values(description, flags.name).ClearField("storedAs")
        values = ApplicationValues(services=description.values.services)
        self.ledger.describe(values)
        values.ClearField("envFiles")
        values.update.ClearField("earlierFiles")
        return description._replace(values=values), warnings


def _as_env_file(site: Description, path: str) -> ApplicationValues:
    name = site.spec.name
    stored_as = descriptions.values_of(site, name).storedAs
    described = descriptions.variable_templates(site, name).items()
    lines = {key: text for key, text in described if text is not None and key not in stored_as}
    return ApplicationValues(
        stored=site.values.stored, envFiles=[record_of(path, lines, stored_as)]
    )
