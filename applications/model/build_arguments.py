"""Record the arguments with which images were built, so that a promotion can compare them.

An argument may be a token, so only its digest is kept, and only among a release's secret values.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence

from holdfast.api.applications.v1.applications_pb2 import BuildArgument
from holdfast.applications.model import descriptions, overrides
from holdfast.applications.model.descriptions import Description
from holdfast.applications.model.templates import to_bytes

BuildArguments = Sequence[BuildArgument]
"""Those of one image, in order of name."""


def digests_of(described: Mapping[str, str], flags: Mapping[str, str]) -> BuildArguments:
    """Return the record of the arguments in a Compose file, and of --build-arg, which wins."""
    return [
        BuildArgument(
            name=name,
            digest=hashlib.sha256(to_bytes(f"{name}={value}")).digest(),
            fromFlag=name in flags or None,
        )
        for name, value in sorted({**described, **flags}.items())
    ]


def by_image(description: Description | None) -> dict[str, BuildArguments]:
    """Return the arguments of each built image in a description."""
    if description is None:
        return {}
    return {
        service.image: [*descriptions.values_of(description, service.name).buildArguments]
        for service in description.spec.services
        if service.HasField("build")
    }


def recorded(
    description: Description, previous: Description | None, new: Mapping[str, BuildArguments]
) -> Description:
    """Return a description with the arguments of its images, which are `new` or `previous` ones."""
    result, known = overrides.editable(description), {**by_image(previous), **new}
    for own in result.values.services:
        own.ClearField("buildArguments")
    for service in result.spec.services:
        if service.HasField("build") and (arguments := known.get(service.image)):
            overrides.own_values(result, service.name).buildArguments.extend(arguments)
    return result


def differing(first: BuildArguments, second: BuildArguments) -> set[str]:
    """Return the names that are not known to have one value in both. Of two, the later counts."""
    ours, theirs = ({each.name: each.digest for each in side} for side in (first, second))
    same = {name for name, digest in ours.items() if digest and digest == theirs.get(name)}
    return {*ours, *theirs} - same
