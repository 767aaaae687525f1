"""Corrects the server's reference warnings for the other objects that the same command writes.

The server sees one object at a time, so it reports one that comes later as missing. On a dry run,
it reports earlier ones too.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind


class _Pending(Protocol):
    """A `PendingObject`, or a manifest of the command line."""

    @property
    def kind(self) -> Kind: ...
    @property
    def namespace(self) -> str: ...
    @property
    def message(self) -> Any: ...


class PendingObject(NamedTuple):
    """An object that the command writes, for callers that have no manifest."""

    kind: Kind
    namespace: str
    message: Any


def correct_warnings(client: Client, manifests: Iterable[_Pending]) -> None:
    """Keep the client from printing the warnings that `manifests` make obsolete.

    `manifests` is not read until the first warning arrives.
    """
    print_warning = client.warned
    if print_warning is None:
        return
    corrections = cache(lambda: _corrections(list(manifests)))

    def warn(text: str) -> None:
        from holdfast.api.objects.references import SUGGESTION

        for corrected in corrections().get(text.partition(SUGGESTION)[0], [text]):
            print_warning(corrected or text)

    client.warned = warn


def corrected_warnings(texts: Sequence[str], manifests: Iterable[_Pending]) -> list[str]:
    """Return the warnings that `manifests` leave standing, without the names that they suggest."""
    from holdfast.api.objects.references import SUGGESTION

    corrections = _corrections(list(manifests)) if texts else {}
    sent = (text.partition(SUGGESTION)[0] for text in texts)
    return [corrected or text for text in sent for corrected in corrections.get(text, [text])]


def _corrections(manifests: Sequence[_Pending]) -> dict[str, list[str]]:
    """Map the warnings that the server may send to those to print. "" stands for the original."""
    from holdfast.api.objects import references

    by_key = {(m.kind.resource, m.namespace, m.message.metadata.name): m.message for m in manifests}
    pods: dict[str, list[Any]] = {}
    for manifest in manifests:
        if manifest.kind.resource in references.POD_SOURCES:
            pod = references.pod_of(manifest.kind.resource, manifest.message)
            pods.setdefault(manifest.namespace, []).append(pod)
    corrections: dict[str, list[str]] = {}
    for manifest in manifests:
        if manifest.kind.resource not in references.CHECKED:
            continue
        subject = references.subject(manifest.kind.singular, manifest.message)
        pairs = (
            _service_corrections(manifest.message, pods.get(manifest.namespace, []))
            if manifest.kind.resource == references.SERVICES
            else _dependency_corrections(manifest, by_key)
        )
        for sent, problems in pairs:
            corrected = corrections.setdefault(subject + sent, [])
            corrected += [""] if problems is None else [subject + p for p in problems if p]
    return corrections


def _dependency_corrections(
    manifest: _Pending, by_key: dict[tuple[str, str, str], Any]
) -> Iterator[tuple[str, list[str] | None]]:
    """Yield the server's possible sentences, each with the real problems, or None if it stands."""
    from holdfast.api.objects import references

    for dependency in references.dependencies(manifest.kind.resource, manifest.message):
        namespace = dependency.namespace(manifest.namespace)
        target = by_key.get((dependency.resource, namespace, dependency.name))
        problems = None if target is None else [dependency.problem_in(target)]
        yield dependency.absence(), problems
        yield dependency.missing_part(), problems


def _service_corrections(service: Any, pods: list[Any]) -> Iterator[tuple[str, list[str] | None]]:
    """Yield the same for a Service. `pods` are the pods and pod templates of its namespace."""
    from holdfast.api.objects import references

    if not (selector := references.selector_of(service)):
        return
    selected = [pod for pod in pods if references.selects(selector, pod.metadata.labels)]
    targets = references.named_targets(service)
    problems = {name: references.target_problem(name, selected) for name in targets}
    for name, problem in problems.items():
        yield references.target_problem(name, ()), [problem] if selected else None
    sentence = references.empty_selection(selector)
    if selected:
        yield sentence, [*problems.values()]
    else:
        suggested = references.empty_selection(selector, pods)
        yield sentence, None if suggested == sentence else [suggested]
