"""The declarations of Application and ApplicationRelease.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationRelease

APPLICATIONS = "applications.holdfast.dev"
RELEASES = "applicationreleases.holdfast.dev"
RELEASE_KIND = "ApplicationRelease"
APPLICATION_INDEX = "application"
"""The cache's index of releases by NAMESPACE/APPLICATION."""


def _application_rules() -> KindRules:
    from holdfast.applications.model import validation

    return KindRules(
        validation.default_application,
        validation.validate_application,
        validation.validate_application_update,
        revalidate=validation.revalidate_application,
    )


def _release_rules() -> KindRules:
    from holdfast.applications.model import validation

    return KindRules(
        validation.default_release,
        validation.validate_release,
        revalidate=validation.revalidate_release,
    )


def _index_value(release: ApplicationRelease) -> str:
    return f"{release.metadata.namespace}/{release.spec.application}"


def _ready(application: Application, _now: float) -> str:
    return f"{application.status.readyReplicas}/{application.status.replicas}"


def _services(application: Application, _now: float) -> str:
    return cells.joined((service.name for service in application.spec.services), 5)


def _optional(title: str, path: str, priority: int = 0) -> Column:
    getter = attrgetter(path)
    return Column(title, "string", priority, lambda o, _now: str(getter(o) or cells.NONE))


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="Application",
        plural="applications",
        module="applications.v1.applications_pb2",
        subresources=("status",),
        columns=(
            NAME,
            Column("Ready", "string", 0, _ready),
            _optional("Release", "status.release"),
            _optional("Status", "status.lastPhase"),
            Column("Hosts", "string", 0, lambda o, _now: cells.joined(o.status.hosts, 3)),
            AGE,
            _optional("Layout", "spec.layout", 1),
            Column("Services", "string", 1, _services),
        ),
        rules=_application_rules,
        read_role="view",
        write_role="edit",
        built=True,
    ),
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind=RELEASE_KIND,
        plural="applicationreleases",
        module="applications.v1.applications_pb2",
        subresources=("status",),
        columns=(
            NAME,
            field_column("Application", "spec.application"),
            _optional("Number", "status.number"),
            _optional("Status", "status.phase"),
            _optional("Summary", "spec.summary"),
            AGE,
            _optional("Author", "spec.author.username", 1),
            _optional("Commit", "spec.commit", 1),
        ),
        selectable={"spec.application": attrgetter("spec.application")},
        rules=_release_rules,
        indexes=lambda: CacheIndexes({APPLICATION_INDEX: _index_value}),
        read_role="view",
        write_role="edit",
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(KINDS)
