"""Decide in which namespace a command acts on a project, if the user has not given -n.

There are two candidates: the kubeconfig's namespace, into which `deploy` puts a project, and
that of the project's own name, into which `compose up` does. A command never guesses between a
deployed project and another place where the user may expect it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
from enum import StrEnum
from typing import NamedTuple

from holdfast.api.errors import ApiError, Reason


class ProjectPresence(StrEnum):
    """What a namespace has of a project. Volumes, variables and releases count too."""

    ABSENT = "Absent"
    STARTED = "Started"
    """`compose up` has put it there."""
    DEPLOYED = "Deployed"


class ProjectUse(StrEnum):
    """What a command does with a project."""

    DEPLOY = "Deploy"
    CHANGE = "Change"
    """`compose up` and `down`."""
    VISIT = "Visit"
    """The commands that need a project that runs, such as `exec` and `logs`."""


class ProjectPlace(NamedTuple):
    """A namespace in which a project may be."""

    namespace: str
    presence: ProjectPresence


def is_settled(use: ProjectUse, context: ProjectPlace, named: ProjectPlace) -> bool:
    """Return whether `choose` picks the same namespace even if the absent projects are started.

    That spares most commands the requests that tell the two apart.
    """

    def variants(place: ProjectPlace) -> set[ProjectPlace]:
        is_absent = place.presence is ProjectPresence.ABSENT
        return {place, place._replace(presence=ProjectPresence.STARTED) if is_absent else place}

    pairs = itertools.product(variants(context), variants(named))
    try:
        return len({choose(use, "", *pair) for pair in pairs}) == 1
    except ApiError:
        return False


def choose(use: ProjectUse, project: str, context: ProjectPlace, named: ProjectPlace) -> str:
    """Return the namespace of the `context` or the `named` one. Raises ApiError if unclear."""
    is_chosen = context.namespace != "default"  # A context without a namespace has that one.
    is_in_context, is_in_named = (
        place.presence is not ProjectPresence.ABSENT for place in (context, named)
    )
    if use is ProjectUse.DEPLOY:
        if is_in_context or not is_in_named:
            return context.namespace
        is_clear = not is_chosen and named.presence is ProjectPresence.STARTED
    elif context.presence is ProjectPresence.DEPLOYED:
        if is_chosen or not is_in_named:
            return context.namespace
        is_clear = False
    elif is_in_context and is_chosen:
        if not is_in_named:
            return context.namespace
        is_clear = False
    elif named.presence is ProjectPresence.DEPLOYED:
        is_clear = use is ProjectUse.VISIT and not (is_chosen or is_in_context)
    else:
        is_clear = True
    if is_clear:
        return named.namespace
    raise ApiError(
        Reason.BAD_REQUEST,
        f'the project {project} is {"also " * is_in_context}in the namespace "{named.namespace}",'
        f' but your kubeconfig selects "{context.namespace}":'
        f" give -n {named.namespace} or -n {context.namespace}",
    )
