"""How a kind declares its state metrics, and how they are written in Prometheus' text format.

A scrape of a large cluster has millions of samples, so labels are kept as text. Each label starts
with a comma, so that they can be concatenated: `,phase="Running"`. Any text that comes from an
object must go through `label`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from operator import attrgetter
from typing import Any, NamedTuple

from holdfast.api.values import quantity

Samples = Iterable[tuple[str, float]]
"""The labels and the value of each sample. A value must not be a bool."""
PRESENT: Samples = (("", 1),)
STATUSES = (("True", "true"), ("False", "false"), ("Unknown", "unknown"))
"""Each status of a condition, and its label value."""
_BYTE_RESOURCES = ("memory", "storage", "ephemeral-storage", "hugepages-", "attachable-volumes-")


class StateFamily(NamedTuple):
    """One metric of a kind."""

    name: str
    """The name without the kind's prefix. A name that ends with "_total" is a counter's."""
    text: str
    """The help text."""
    samples: Callable[[Any], Samples]
    """Returns the samples of one object."""


class StateKind(NamedTuple):
    """The metrics of one kind."""

    resource: str
    prefix: str
    """The start of the metrics' names, such as "kube_pod"."""
    name_label: str
    """The label that holds the object's name."""
    families: Sequence[StateFamily]
    has_uid: bool = False
    """Whether the samples have the label `uid`."""

    def identity(self, message: Any) -> str:
        """Return the labels that all samples of an object start with, without the first comma."""
        metadata = message.metadata
        text = label("namespace", metadata.namespace) if metadata.namespace else ""
        text += label(self.name_label, metadata.name)
        return (text + label("uid", metadata.uid) if self.has_uid else text)[1:]


def header(kind: StateKind, family: StateFamily) -> str:
    """Return the lines that precede a family's samples."""
    name = _full_name(kind, family)
    metric_type = "counter" if name.endswith("_total") else "gauge"
    return f"# HELP {name} {family.text}\n# TYPE {name} {metric_type}\n"


def lines(kind: StateKind, family: StateFamily, objects: Iterable[tuple[str, Any]]) -> str:
    """Return a family's samples for objects, each given as its identity and its message."""
    name, samples = _full_name(kind, family), family.samples
    return "".join(
        [
            f"{name}{{{identity}{extra}}} {value}\n"
            for identity, message in objects
            for extra, value in samples(message)
        ]
    )


def _full_name(kind: StateKind, family: StateFamily) -> str:
    return f"{kind.prefix}_{family.name}" if family.name else kind.prefix


def label(name: str, value: str) -> str:
    """Return one label, with its value escaped."""
    if "\\" in value or '"' in value or "\n" in value:
        value = value.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")
    return f',{name}="{value}"'


def labels(**values: str) -> str:
    """Return several labels."""
    return "".join(map(label, values, values.values()))


def number(name: str, path: str) -> StateFamily:
    """Return a family with the value of a field, such as "spec.replicas". Unset counts as 0."""
    read = attrgetter(path)
    return StateFamily(name, f"The field {path}.", lambda message: (("", int(read(message))),))


def optional_number(name: str, path: str) -> StateFamily:
    """Return a family with the value of a field, and no sample if the field is unset."""
    parent, _, field = path.rpartition(".")
    read = attrgetter(parent)

    def samples(message: Any) -> Samples:
        part = read(message)
        return (("", getattr(part, field)),) if part.HasField(field) else ()

    return StateFamily(name, f"The field {path}.", samples)


def timestamp(name: str, path: str) -> StateFamily:
    """Return a family with the time in a field, and no sample if the field is unset."""
    read = attrgetter(f"{path}.seconds")
    return StateFamily(
        name,
        f"The field {path}, in Unix seconds.",
        lambda message: (("", seconds),) if (seconds := read(message)) else (),
    )


def info(name: str, **paths: str) -> StateFamily:
    """Return a family with the value 1, whose labels are the text fields at `paths`."""
    readers = [(label_name, attrgetter(path)) for label_name, path in paths.items()]
    return StateFamily(
        name,
        f"Always 1. The labels are {', '.join(paths.values()) or 'those of the object'}.",
        lambda message: (("".join([label(key, read(message)) for key, read in readers]), 1),),
    )


def one_of(name: str, label_name: str, path: str, choices: Sequence[str]) -> StateFamily:
    """Return a family with a sample for each choice, which is 1 if the field has that value."""
    read, samples = attrgetter(path), choice_samples(label_name, choices)
    return StateFamily(
        name, f"1 for the value of {path}.", lambda message: samples.get(read(message), ())
    )


def choice_samples(label_name: str, choices: Sequence[str]) -> dict[str, Samples]:
    """Return for each choice the samples of all choices, of which only its own is 1."""
    return {
        actual: [(label(label_name, choice), int(choice == actual)) for choice in choices]
        for actual in choices
    }


def condition(name: str, condition_type: str) -> StateFamily:
    """Return a family for one condition type, whose status is in the label `condition`."""
    by_text = choice_samples("condition", [text for _, text in STATUSES])
    by_status = {status: by_text[text] for status, text in STATUSES}

    def samples(message: Any) -> Samples:
        for entry in message.status.conditions:
            if entry.type == condition_type:
                return by_status.get(entry.status, ())
        return ()

    return StateFamily(name, f"1 for the status of the condition {condition_type}.", samples)


def conditions(*, with_reason: bool = False) -> StateFamily:
    """Return the family of all of an object's conditions."""

    def samples(message: Any) -> Samples:
        for entry in message.status.conditions:
            shared = label("condition", entry.type)
            if with_reason:
                shared += label("reason", entry.reason)
            for status, text in STATUSES:
                yield f'{shared},status="{text}"', int(entry.status == status)

    return StateFamily("status_condition", "1 for the status of each condition.", samples)


def _owners(message: Any) -> Samples:
    return [
        (
            label("owner_kind", owner.kind)
            + label("owner_name", owner.name)
            + label("owner_is_controller", "true" if owner.controller else "false"),
            1,
        )
        for owner in message.metadata.ownerReferences
    ] or ((',owner_kind="",owner_name="",owner_is_controller=""', 1),)


def amount(text: str) -> float | None:
    """Return a quantity in its base unit, or None if it is missing or invalid."""
    try:
        milli = quantity.to_milli(text)
    except quantity.QuantityError:
        return None
    return milli / 1000 if milli % 1000 else milli // 1000


def resource_samples(amounts: Mapping[str, Any], shared: str = "") -> Iterator[tuple[str, float]]:
    """Yield a sample for each entry of a resource list, with the labels `resource` and `unit`."""
    for resource in amounts:
        if (value := amount(amounts[resource].string)) is not None:
            yield shared + _resource_labels(resource), value


@lru_cache(maxsize=256)
def _resource_labels(resource: str) -> str:
    unit = "byte" if resource.startswith(_BYTE_RESOURCES) else "integer"
    name = re.sub("[^a-zA-Z0-9_]", "_", resource)
    return labels(resource=name, unit="core" if resource == "cpu" else unit)


CREATED = timestamp("created", "metadata.creationTimestamp")
LABELS = StateFamily("labels", "Always 1. Labels of objects are not exported.", lambda _: PRESENT)
OWNER = StateFamily("owner", "Always 1. The labels name an owner.", _owners)
GENERATION = number("metadata_generation", "metadata.generation")
OBSERVED_GENERATION = number("status_observed_generation", "status.observedGeneration")
