"""Give the description of one environment the images of another, for `holdfast app promote`.

The `source` is the description that runs in the other environment. Only its code is taken: images,
and the files that were deployed from the project's folders. Its values never are.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.values.names import STORED_IMAGES, image_name, image_repository
from holdfast.applications.model import (
    build_arguments,
    descriptions,
    overrides,
    renames,
    request_errors,
)
from holdfast.applications.model.descriptions import Description
from holdfast.applications.model.promoted_files import deployed_files
from holdfast.applications.model.roles import data_services
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationService,
    )
    from holdfast.applications.model.build_arguments import BuildArguments

_NAMED_MAX = 5


class PromotionChoices(NamedTuple):
    """What the author of a promotion has allowed with flags."""

    upgraded: Collection[str] = ()
    """The services with data that may get another image."""
    kept: Collection[str] = ()
    """The services that keep the image which they run."""
    accepted: Collection[str] = ()
    """The build arguments whose values in the source suit the destination too."""


class PromotionSides(NamedTuple):
    """The two environments, for the checks of a promotion."""

    source: Description
    source_name: str
    running: Description | None
    """What is in effect in the destination."""
    name: str


def own_variables(stored: Mapping[str, bytes], source: Description) -> set[str]:
    """Return the destination's stored variables that stood for something else in `source`."""
    values = source.values
    theirs = {**values.references, **values.stored, **values.shell}
    return {name for name, value in stored.items() if theirs.get(name) != value}


def with_digests(description: Description, source: Description) -> Description:
    """Return a description in which each image that `source` names too is the very same."""
    resolved = [each for each in source.spec.services if each.HasField("resolvedImage")]
    by_image = {each.image: each.resolvedImage for each in resolved}
    by_service = {(each.name, each.image): each.resolvedImage for each in resolved}
    images = {
        service.name: by_service.get((service.name, service.image), by_image[service.image])
        for service in description.spec.services
        if service.image in by_image
    }
    return descriptions.with_images(description, images)


def with_code(
    running: Description, source: Description, upgraded: Container[str] = ()
) -> tuple[Description, list[str]]:
    """Return a project's description with the code of `source`, and the warnings.

    This is for when there is no Compose file to say which images differ on purpose.
    """
    result, warnings = overrides.editable(running), []
    result.spec.ClearField("valuesFrom")
    counterparts = {each.name: each for each in source.spec.services}
    replacements = {
        service.image: counterparts[service.name]
        for service in running.spec.services
        if service.name in counterparts
        if _follows(running.spec, service, counterparts[service.name], upgraded)
    }
    for service in result.spec.services:
        _take_files(result, service, source)
        other = counterparts.get(service.name) or replacements.get(service.image)
        if other is not None and _follows(running.spec, service, other, upgraded):
            _take_image(service, other)
        elif other is not None or service.HasField("build"):
            instead = f"does not get {other.image}" if other else "has no counterpart"
            warnings.append(f"{service.name} keeps {service.image}, and {instead}")
    return with_digests(result, source), warnings


def _follows(
    spec: ApplicationSpec,
    service: ApplicationService,
    other: ApplicationService,
    upgraded: Container[str],
) -> bool:
    """Return whether a service takes the image of its counterpart in the other environment.

    Another version of a database may convert its files, so nobody guesses that.
    """
    if service.image == other.image or service.HasField("build") or other.HasField("build"):
        return service.HasField("build") == other.HasField("build")
    is_same_program = image_repository(service.image) == image_repository(other.image)
    return is_same_program and (service.name in upgraded or service.name not in data_services(spec))


def settled(
    description: Description,
    sides: PromotionSides,
    choices: PromotionChoices,
    arguments: Mapping[str, BuildArguments] | None = None,
    held: Mapping[str, Sequence[str]] | None = None,
) -> tuple[Description, list[str]]:
    """Return what a promotion releases, and the warnings. Raises ApiError with all objections.

    With a Compose file, `arguments` has what the destination would build each service with, and
    `held` the stored variables that have given a service another image than the source's.
    """
    result, warnings, problems = overrides.editable(description), list[str](), list[str]()
    running = sides.running.spec if sides.running else ApplicationSpec()
    renamed, earlier = (
        renames.predecessors(running, result.spec),
        {each.name: each for each in running.services},
    )
    before = {s.name: earlier.get(renamed.get(s.name, s.name)) for s in result.spec.services}
    for flag, named in (("--upgrade", choices.upgraded), ("--keep-image", choices.kept)):
        problems += (
            f'{flag}: {sides.name} runs no service "{n}"' for n in named if not before.get(n)
        )
    had_data, with_data = data_services(running), data_services(result.spec)
    for service in result.spec.services:
        name, old = service.name, before[service.name]
        if old is not None and name in choices.kept:
            _take_image(service, old)
            continue
        has_data = old is not None and old.name in had_data
        # One that visitors reach is what the user means to promote, so it never stays unasked.
        is_wanted = descriptions.is_served(service) or name in choices.upgraded
        may_stay = not is_wanted and (has_data or name in with_data)
        if held and name in held:
            text = _describe_held(name, held[name], sides, has_advice=not may_stay)
            (warnings if may_stay else problems).append(text)
        if old is None or not has_data or name in choices.upgraded:
            continue
        change, flag = _change_of_image(old, service), f"--upgrade {name}"
        if old.image != service.image or (change and not may_stay):
            reason = f"{name} has data, which {change} may convert for good"
            problems.append(f"{reason}: add {flag}, or --keep-image {name}")
        elif change:
            warnings.append(f"{name} has data, so it gets {change} only with {flag}")
        _take_image(service, old)
    problems += _other_arguments(result, before, sides, choices, arguments)
    if problems:
        raise request_errors.error_of(problems)
    theirs = build_arguments.by_image(sides.source)
    return build_arguments.recorded(result, sides.running, theirs), warnings


def _describe_held(
    service: str, variables: Sequence[str], sides: PromotionSides, *, has_advice: bool
) -> str:
    text = (
        f"{service} does not get the image of {sides.source_name}, because {sides.name} stores its"
        f" own {phrases.join_first(variables, _NAMED_MAX)}"
    )
    advice = f"change that with `holdfast app set --stage`, or add --keep-image {service}"
    return f"{text}: {advice}" if has_advice else text


def _change_of_image(old: ApplicationService, new: ApplicationService) -> str:
    """Return the image that a service would get, for a sentence, or "" if it has that one."""
    if old.image != new.image:
        return new.image
    digests = {old.resolvedImage.digest, new.resolvedImage.digest} - {""}
    return f"another {new.image}" if len(digests) > 1 else ""


def _other_arguments(
    description: Description,
    before: Mapping[str, ApplicationService | None],
    sides: PromotionSides,
    choices: PromotionChoices,
    arguments: Mapping[str, BuildArguments] | None,
) -> Iterator[str]:
    """Name the images that the destination would have built with other arguments.

    The destination's are those of its file, and those that --build-arg gave to what it runs.
    """
    theirs, ours = map(build_arguments.by_image, (sides.source, sides.running))
    described, checked = arguments or {}, set[str]()
    # Of the services that share an image, the one that builds it knows its arguments.
    for service in sorted(description.spec.services, key=lambda each: each.name not in described):
        name, image, old = service.name, service.image, before[service.name]
        if (
            image not in theirs
            or name in choices.kept
            or (image in checked and name not in described)
        ):
            continue
        checked.add(image)
        last = ours.get(old.image, ()) if old else ()
        wanted = [
            *described.get(name, ()),
            *(a for a in last if a.fromFlag or name not in described),
        ]
        if different := sorted(
            build_arguments.differing(wanted, theirs[image]) - {*choices.accepted}
        ):
            flags = " ".join(f"--accept-build-arg {each}" for each in different)
            yield (
                f"{sides.source_name} has built {name} with another {', '.join(different)} than"
                f" {sides.name} has: build it there with `holdfast deploy`, or add {flags} if that"
                " image suits both"
            )


def _take_image(service: ApplicationService, other: ApplicationService) -> None:
    service.image = other.image
    service.ClearField("resolvedImage")
    service.ClearField("build")
    if other.HasField("resolvedImage"):
        service.resolvedImage.CopyFrom(other.resolvedImage)
    if other.HasField("build"):
        service.build.CopyFrom(other.build)


def _take_files(result: Description, service: ApplicationService, source: Description) -> None:
    for mount in service.mounts:
        found = mount.folder and deployed_files(source, service.name, mount.path, mount.folder)
        if found:
            contents = overrides.own_values(result, service.name).files
            for file in mount.files:
                contents.pop(file.key, None)
            contents.update(found[1])
            mount.CopyFrom(found[0])


def missing_values(description: Description, source: Description) -> list[str]:
    """Return the names that a description leaves empty, although `source` has values for them."""
    needed = {
        reference.missing
        for service in description.spec.services
        for reference in descriptions.unset_references(description, service.name)
    }
    known = (descriptions.references_of(source, each.name) for each in source.spec.services)
    return sorted(needed & {name for values in known for name in values if values[name]})


def stored_images(spec: ApplicationSpec, source: ApplicationSpec) -> dict[str, str]:
    """Return the digest, or "", of each image that must be copied from the source's namespace."""
    offered = dict(_images_in(source))
    return {
        name: offered[name]
        for name, digest in _images_in(spec)
        if name.startswith(STORED_IMAGES) and name in offered and digest in ("", offered[name])
    }


def _images_in(spec: ApplicationSpec) -> Iterator[tuple[str, str]]:
    mounted = (mount.source.image.reference for each in spec.services for mount in each.mounts)
    for name in filter(None, (*mounted, *(volume.seed for volume in spec.volumes))):
        yield image_name(name), ""
    for service in spec.services:
        resolved = service.resolvedImage
        yield image_name(resolved.reference or service.image), resolved.digest


def commit_of(history: Sequence[ApplicationRelease], release: ApplicationRelease) -> str:
    """Return the Git commit of a release's code. One that only sets a value or undoes has none."""
    images = dict(_images_in(release.status.spec))
    earlier = (each for each in reversed(history) if each.status.number <= release.status.number)
    described = (each for each in earlier if each.spec.HasField("description"))
    same = (each for each in described if dict(_images_in(each.status.spec)) == images)
    return next((each.spec.commit for each in same), "")
