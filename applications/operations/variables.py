"""Read and change an application's variables, for `holdfast app` and the dashboard.

Every function raises ApiError, which never quotes a value.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationReleaseSpec,
    ApplicationValues,
)
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.applications.model import overrides, ownership, records, stored_variables
from holdfast.applications.model.records import ReleasePhase
from holdfast.applications.model.requests import ReleaseRequest
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.applications.operations.client import ApplicationClient

GENERATED_BYTES = 32
ATTEMPTS_MAX = 10
"""How often a write of the stored variables is repeated while it loses races."""
_NAMED_MAX = 5


class StoredVariables(NamedTuple):
    """The stored variables of an application."""

    values: Mapping[str, bytes]
    """All of them, with the staged ones."""
    previous: ApplicationValues | None
    """The values of the release that is in effect, if there is one."""

    @property
    def released(self) -> Mapping[str, bytes]:
        """The stored variables that are in effect."""
        return dict(self.previous.stored) if self.previous else {}

    @property
    def staged(self) -> list[str]:
        """The names that the next release changes. It removes those that `values` lacks."""
        return stored_variables.differing(self.values, self.released)


def generate() -> bytes:
    """Return a random value that needs no quoting in a URL, a shell or SQL."""
    return secrets.token_hex(GENERATED_BYTES).encode()


async def read_stored(application: ApplicationClient) -> StoredVariables:
    """Return the stored variables. The application need not have a release."""
    history = [] if application.stored is None else await application.history()
    request = ApplicationReleaseSpec(description=application.identity)
    record = (await application.basis(request, history)).previous
    found = StoredVariables({}, record.description.values if record else None)
    secret = await _secret(application)
    return found._replace(values=found.released if secret is None else dict(secret.data))


async def change(
    application: ApplicationClient,
    variables: Mapping[str, bytes | None],
    services: Sequence[str] = (),
    *,
    stages: bool = False,
    dry_run: bool = False,
) -> ReleaseRequest | None:
    """Return the request that sets variables, and removes those whose value is None.

    Without `services`, they are stored variables. If it `stages` them, or there is no release yet,
    it stores them itself, unless this is a `dry_run`, and returns None.
    """
    overrides.check_names(variables)
    releases = [] if application.stored is None else await application.releases()
    running = records.in_effect(records.history(releases))
    if running is not None and not stages:
        changed, values = overrides.changing_variables(running.status.spec, variables, services)
        verb = "unset" if all(value is None for value in variables.values()) else "set"
        return ReleaseRequest(_request(running, verb, variables, changed), values)
    await application.check_changeable()
    if services:
        subject = "a staged variable" if stages else "before the first deploy, a variable"
        message = (
            f"{subject} belongs to the whole application: omit --service, and refer to it as"
            " ${NAME} in the services that need it"
        )
        raise ApiError(Reason.BAD_REQUEST, message)
    check_settled(releases, variables)
    for _ in range(ATTEMPTS_MAX - 1):
        with tolerating(Reason.CONFLICT, Reason.ALREADY_EXISTS):
            await _store(application, variables, dry_run=dry_run)
            return None
    await _store(application, variables, dry_run=dry_run)
    return None


async def releasing_staged(application: ApplicationClient) -> ReleaseRequest:
    """Return the request that releases the staged variables, and changes nothing else."""
    running, staged = await application.running(), (await read_stored(application)).staged
    spec = _request(running, "apply", staged or ["the staged variables"], ApplicationOverrides())
    return ReleaseRequest(spec, ApplicationValues())


def _request(
    running: ApplicationRelease, verb: str, names: Collection[str], changed: ApplicationOverrides
) -> ApplicationReleaseSpec:
    summary = f"{verb} {phrases.join_first(sorted(names), _NAMED_MAX)}"
    return ApplicationReleaseSpec(summary=summary, commit=running.spec.commit, overrides=changed)


def check_settled(releases: Sequence[ApplicationRelease], names: Collection[str]) -> None:
    """Refuse to stage what a release, its rollback or its repetition would overwrite."""
    pending = [each for each in releases if not records.is_finished(each)]
    if not pending:
        return
    for release in reversed(records.history(releases)):
        if release.status.phase == ReleasePhase.SUPERSEDED:
            pending.append(release)
        elif records.is_finished(release):
            break
    for release in pending:
        changing, spec = stored_variables.named_in(release.spec), release.status.spec
        written = {(o.kind, o.name) for step in release.status.steps for o in step.objects}
        if stored_variables.key_of(spec) in written and not release.spec.HasField("overrides"):
            changing = {*names}  # An undo does not say which ones it restores.
        if shared := changing.intersection(names):
            message = f"a release may still change {min(shared)}: try again when it has ended"
            raise ApiError(Reason.CONFLICT, message)


async def _secret(application: ApplicationClient) -> Secret | None:
    key = stored_variables.key_of(application.identity)
    secret = (await application.secrets([key[1]])).get(key[1])
    if secret is not None and not ownership.is_own(application.identity, key, secret):
        message = f'the Secret "{key[1]}" exists, but does not belong to the application'
        raise ApiError(Reason.BAD_REQUEST, message)
    return secret


async def _store(
    application: ApplicationClient, variables: Mapping[str, bytes | None], *, dry_run: bool
) -> None:
    client, live = application.client, await _secret(application)
    secret = live or stored_variables.secret_of(
        application.identity, (await read_stored(application)).values
    )
    for name, value in variables.items():
        if value is not None:
            secret.data[name] = value
        elif name in secret.data:
            del secret.data[name]
        else:
            raise ApiError(Reason.NOT_FOUND, f"the variable {name} is not stored")
    write = client.create if live is None else client.update
    await write("secrets", secret, namespace=application.namespace, dry_run=dry_run)
