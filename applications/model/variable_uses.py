"""Find out how the services of a description use each variable's name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib

from holdfast.api.errors import ApiError
from holdfast.applications.model import descriptions, layouts, overrides, templates
from holdfast.applications.model.descriptions import Description


class VariableUses:
    """How the services of a description use each name."""

    def __init__(self, description: Description) -> None:
        spec = description.spec
        self._fixed = {*description.values.fixed}
        holder_of = layouts.of(spec).holder_of
        services = [each.name for each in spec.services if holder_of(each.name) == each.name]
        self.values = {each: descriptions.values_of(description, each) for each in services}
        self._templates = {
            each: descriptions.variable_templates(description, each) for each in services
        }
        self._described = overrides.described_variables(description)
        self._referred = _filed_names(description).union(
            *(descriptions.names_used_by(description, each) for each in services)
        )
        records = description.values.envFiles
        self._private = {key for each in records for n, key in each.storedAs.items() if n != key}
        """The stored variables that belong to one env file."""
        self._overridden = {(each.service, each.name) for each in description.overrides.variables}
        self._inherited = {each: {*own.inherited} for each, own in self.values.items()}
        self.variables = {
            each: self._described[each] | dict(self.values[each].overrides) for each in services
        }
        self.code: set[str] = set()
        """The services with the application's own code, if it is clear which those are."""
        with contextlib.suppress(ApiError):
            self.code = {each.name for each in overrides.code_services(spec)} & {*services}

    def is_used(self, name: str) -> bool:
        """Return whether a name fills a reference, or is a variable of a service."""
        is_variable = any(name in each for each in self.variables.values())
        return is_variable or name in self._referred or name in self._fixed

    def fills_itself(self, service: str, name: str) -> bool:
        """Return whether a service's variable refers to the value of its own name."""
        is_followed = self.values[service].storedAs.get(name) == name
        return is_followed or name in templates.names_in(self._templates[service].get(name) or "")

    def recipients(self, name: str, *, is_new: bool, is_named: bool) -> set[str]:
        """Return the services that get a stored variable into their environment now."""
        heirs = {each for each, inherited in self._inherited.items() if name in inherited}
        # Env files that give it different values mean different things by it.
        if len({self._described[each].get(name) for each in heirs} - {None}) > 1:
            heirs &= self.code
        heirs |= {
            each
            for each, own in self.values.items()
            if own.takesStored and name not in self._templates[each] and name not in self._private
        }
        if not is_new:
            return {each for each in heirs if (each, name) not in self._overridden}
        only_fills = name in self._referred or (name in self._fixed and not is_named)
        filled = {each for each in self.values if self.fills_itself(each, name)}
        return heirs | filled | (set() if only_fills else self.code)

    def namesakes(self, name: str) -> list[str]:
        """Return the other services that would lose their own meaning of the code's variable.

        They have it from an env file, with another value than the code has from elsewhere.
        """
        own = {self.variables[each].get(name) for each in self.code} - {None}
        if not own or any(self.fills_itself(each, name) for each in self.code):
            return []
        return sorted(
            each
            for each in self.recipients(name, is_new=True, is_named=True) - self.code
            if name in self._inherited[each] or name in self.values[each].storedAs
            if self.variables[each].get(name) not in own
        )


def is_referred(description: Description, name: str) -> bool:
    """Return whether a template of a description refers to a name."""
    services = (service.name for service in description.spec.services)
    used = (descriptions.names_used_by(description, service) for service in services)
    return name in description.values.fixed or any(name in each for each in used)


def used_names(description: Description) -> set[str]:
    """Return the names that fill a reference, or hold a value of an env file."""
    used = (descriptions.names_used_by(description, s.name) for s in description.spec.services)
    return {*description.values.fixed, *_filed_names(description)}.union(*used)


def _filed_names(description: Description) -> set[str]:
    values = description.values
    records = (*values.envFiles, *values.interpolationFiles)
    mappings = (*(each.storedAs for each in records), *(own.storedAs for own in values.services))
    return {key for each in mappings for key in each.values()}
