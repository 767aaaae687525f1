"""Load the objects that -f, -R and -k refer to, and decode them.

Every error names the file and the line on which the object starts. All files are read before any
object is used, and the errors of all files are reported together. An object of an unsupported kind
is reported but does not stop the others.
"""

from __future__ import annotations

import io
import re
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api import kinds
from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.api.messages import copy_of
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import discovery
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api import codec
    from holdfast.cli.input.resource_args import ResourceArgument

OBJECT_BYTES_MAX = 3 << 19
"""The server's size limit for an object, 1.5 MiB."""
SHOWN_MAX = 20
"""The maximum number of errors that are listed in a combined error message."""
ERRORS_MAX = 1000
"""Reading stops after this many invalid objects."""
_LINE = re.compile(r"line (\d+): (.*)", re.DOTALL)

SUFFIXES = (".yaml", ".yml", ".json")
DOWNLOAD_S = 60.0
DOWNLOAD_SILENCE_S = 10.0
"""How long a web server may send nothing."""
BYTES_MAX = 64 << 20
"""The size limit for one file, one download or the output of kustomize."""
STDIN = "standard input"
KUSTOMIZERS = (("kustomize", "build"), ("kubectl", "kustomize"))
"""The commands that can build a kustomization. The first one that is installed is used."""
KUSTOMIZE_S = 120.0
"""The timeout for kustomize, which may have to download remote bases."""


@dataclass(frozen=True, slots=True)
class ObjectManifest:
    """One object from a manifest file."""

    kind: Kind
    message: Any
    tree: dict[str, Any]
    """The object's JSON as written."""
    source: str
    """The file and line, such as "web.yaml:12"."""

    @property
    def name(self) -> str:
        """Return metadata.name, or "" if it is not set."""
        return str(self.message.metadata.name)

    @property
    def resource(self) -> str:
        """Return the resource name, such as "pods" or "deployments.apps"."""
        return self.kind.resource

    @property
    def namespace(self) -> str:
        """Return metadata.namespace, or "" if it is not set."""
        return str(self.message.metadata.namespace)

    @property
    def key(self) -> BulkKey:
        """Return the object's resource, namespace and name."""
        return BulkKey(self.kind.resource, self.namespace, self.name)

    def require_name(self, verb: str) -> None:
        """Raise ApiError if metadata.name is not set. `verb` names the command in the message."""
        if not self.name:
            kind = self.kind.kind
            raise _invalid(f"{self.source}: {kind} has no metadata.name, which {verb} needs")


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add -f/--filename, -R/--recursive and -k/--kustomize to a command."""
    recursive = click.option(
        "-R", "--recursive", is_flag=True, help="Process the directory given with -f recursively."
    )
    kustomize = click.option(
        "-k", "--kustomize", help="Process a kustomization directory. Cannot be used with -f or -R."
    )
    help_text = "File, directory or URL that contains the objects, or - for standard input."
    files = click.option(
        "-f",
        "--filename",
        "filenames",
        multiple=True,
        type=click.Path(allow_dash=True),
        help=help_text,
    )
    return files(recursive(kustomize(function)))


def read(
    target: ClusterTarget,
    opts: dict[str, Any],
    failures: ErrorCollector | None = None,
    *,
    names_only: bool = False,
) -> list[ObjectManifest]:
    """Return the objects of -f, -R and -k with their namespaces filled in.

    An unsupported kind is recorded in `failures`, or raised if `failures` is None. With
    `names_only`, only each object's kind, name and namespace are decoded.

    Raises click.UsageError if neither -f nor -k was given, and ApiError for invalid files.
    """
    filenames, directory = opts["filenames"], opts.get("kustomize")
    if directory and (filenames or opts["recursive"]):
        raise click.UsageError("-k cannot be used with -f or -R")
    if not filenames and not directory:
        raise click.UsageError("give the objects with -f FILE (a directory, or - for stdin)")
    manifests, unsupported = _load(
        _texts(filenames, directory, opts["recursive"]), names_only=names_only
    )
    if failures is None and unsupported:
        raise _combine(unsupported)
    for error in unsupported:
        assert failures is not None
        failures.record(error)
    return with_namespaces(manifests, target.namespace_flag, target.namespace)


def load(filenames: Iterable[str], *, recursive: bool = False) -> list[ObjectManifest]:
    """Return the objects in the files in order, with Lists expanded into their items.

    Raises ApiError with file and line for an unreadable file, invalid YAML, an unknown field, or an
    unknown or unsupported kind. Several errors are combined into one with a line each.
    """
    manifests, unsupported = _load(_texts(filenames, None, recursive), names_only=False)
    if unsupported:
        raise _combine(unsupported)
    return manifests


def _texts(
    filenames: Iterable[str], directory: str | None, recursive: bool
) -> Iterator[ManifestText | ApiError]:
    """Yield the contents of each source, or an ApiError for one that cannot be read."""
    if directory:
        yield build_kustomization(directory)
    for filename in filenames:
        try:
            yield from read_files(filename, recursive=recursive)
        except ApiError as error:
            yield error


def _load(
    read: Iterable[ManifestText | ApiError], *, names_only: bool
) -> tuple[list[ObjectManifest], list[ApiError]]:
    """Return the objects in the files, and an error for each kind that is unknown or unsupported.

    `read` yields each file's contents, or the error from reading it. The returned errors have the
    reason NOT_BUILT. Raises ApiError for any other error.
    """
    manifests: list[ObjectManifest] = []
    unsupported: list[ApiError] = []
    errors: list[ApiError] = []
    sources = []
    for text in read:
        if isinstance(text, ApiError):
            errors.append(text)
            continue
        sources.append(text.source)
        for item in _objects(text, names_only=names_only):
            if isinstance(item, ObjectManifest):
                manifests.append(item)
            elif item.reason is Reason.NOT_BUILT:
                unsupported.append(item)
            else:
                errors.append(item)
            if len(errors) >= ERRORS_MAX:
                raise _invalid(f"at least {_combine(errors).message}")
    if errors:
        raise _combine(errors + unsupported)
    if not manifests and not unsupported:
        raise _invalid(f"no objects in {', '.join(sources) or 'the files'}")
    return manifests, unsupported


def with_namespaces(
    manifests: Iterable[ObjectManifest], flag: str | None, default: str
) -> list[ObjectManifest]:
    """Return the manifests with `default` as the namespace of namespaced objects that have none.

    Cluster-scoped objects lose their namespace. `flag` is the value of -n, or None. Raises ApiError
    if a manifest names a different namespace than -n.
    """
    result = []
    for manifest in manifests:
        manifest_ns = manifest.namespace
        if flag and manifest_ns and manifest_ns != flag and manifest.kind.namespaced:
            raise _invalid(
                f'{manifest.source}: {manifest.kind.kind} "{manifest.name}" is in namespace '
                f'"{manifest_ns}", which does not match -n "{flag}"'
            )
        message = copy_of(manifest.message)
        tree = {**manifest.tree, "metadata": dict(manifest.tree.get("metadata") or {})}
        if manifest.kind.namespaced:
            message.metadata.namespace = manifest_ns or default
            tree["metadata"]["namespace"] = manifest_ns or default
        else:
            message.metadata.ClearField("namespace")
            tree["metadata"].pop("namespace", None)
        result.append(replace(manifest, message=message, tree=tree))
    return result


def targets(manifests: Iterable[ObjectManifest], verb: str) -> list[ResourceArgument]:
    """Return the manifests as resource arguments, merging neighbors of the same kind and namespace.

    Raises ApiError if a manifest has no name. `verb` names the command in that message.
    """
    from holdfast.cli.input.resource_args import ResourceArgument

    arguments: list[ResourceArgument] = []
    for manifest in manifests:
        manifest.require_name(verb)
        argument = ResourceArgument(manifest.kind, (manifest.name,), manifest.namespace)
        last = arguments[-1] if arguments else None
        if last is not None and (last.kind, last.namespace) == (argument.kind, argument.namespace):
            arguments[-1] = last._replace(names=(*last.names, manifest.name))
        else:
            arguments.append(argument)
    return arguments


def _objects(text: ManifestText, *, names_only: bool) -> Iterator[ObjectManifest | ApiError]:
    """Yield the objects in one file, or an ApiError for each invalid one."""
    for document in _documents(text):
        if isinstance(document, ApiError):
            yield document
            return
        if document.tree is None:
            continue
        location = f"{text.source}:{document.line}"
        try:
            trees = _items(document.tree)
        except ApiError as error:
            yield _with_location(location, error)
            continue
        for tree in trees:
            try:
                fields = _identity_only(tree) if names_only else tree
                yield _manifest(fields, location, names_only=names_only)
            except ApiError as error:
                yield _with_location(location, error)


def _documents(text: ManifestText) -> Iterator[codec.Document | ApiError]:
    """Yield the documents of a file one at a time, and finally the parse error, if any."""
    from holdfast.api import codec

    try:
        yield from codec.iter_yaml(text.data)
    except ApiError as error:
        yield _with_location(text.source, error)


def _manifest(tree: dict[str, Any], location: str, *, names_only: bool = False) -> ObjectManifest:
    """Decode one object. Raises ApiError if it is invalid or its kind is unsupported."""
    from holdfast.api import codec

    api_version, kind_name = tree.get("apiVersion"), tree.get("kind")
    if isinstance(api_version, str) and isinstance(kind_name, str) and api_version and kind_name:
        try:
            kinds.require_built(discovery.by_kind(api_version, kind_name))
        except ApiError as error:
            raise ApiError(Reason.NOT_BUILT, error.message, error.kind) from None
    kind, message = codec.decode_object(tree, discovery.by_kind)
    if kind.resource == CRD_RESOURCE and not names_only:
        discovery.register_crds([message])
    size = message.ByteSize()
    if size > OBJECT_BYTES_MAX:
        name = message.metadata.name  # type: ignore[attr-defined]
        reason = (
            f'{kind.kind} "{name}" is too large: {size:,} bytes, '
            f"at most {OBJECT_BYTES_MAX:,} (1.5 MiB)"
        )
        raise ApiError(Reason.TOO_LARGE, reason, kind.kind, name)
    if tree["apiVersion"] != kind.api_version:  # Convert it to the version that the server stores.
        tree = codec.to_json(message, kind)
    return ObjectManifest(kind, message, tree, location)


def _identity_only(tree: dict[str, Any]) -> dict[str, Any]:
    """Reduce an object to its apiVersion, kind, name and namespace."""
    metadata = tree.get("metadata")
    if not isinstance(metadata, dict):
        return tree
    reduced: dict[str, Any] = {key: tree[key] for key in ("apiVersion", "kind") if key in tree}
    names = {key: metadata[key] for key in ("name", "namespace") if key in metadata}
    return {**reduced, "metadata": names}


def _items(tree: Any) -> list[dict[str, Any]]:
    """Return the object, or the items of a List.

    As in API responses, the items of a typed list such as PodList may omit kind and apiVersion.
    """
    if not isinstance(tree, dict):
        raise _invalid("an object is expected here, with apiVersion, kind and metadata")
    kind = str(tree.get("kind", ""))
    if not kind.endswith("List") or "items" not in tree:
        return [tree]
    items = tree["items"] or []
    if not isinstance(items, list) or not all(isinstance(item, dict) for item in items):
        raise _invalid("items must be a list of objects")
    if kind == "List":
        return items
    implied = {"apiVersion": tree.get("apiVersion"), "kind": kind.removesuffix("List")}
    return [item if item.get("kind") else {**item, **implied} for item in items]


def _combine(errors: list[ApiError]) -> ApiError:
    if len(errors) == 1:
        return errors[0]
    lines = [error.message for error in errors[:SHOWN_MAX]]
    if len(errors) > SHOWN_MAX:
        lines.append(f"… and {len(errors) - SHOWN_MAX} more")
    return _invalid(f"{len(errors)} objects cannot be read:\n  " + "\n  ".join(lines))


def _with_location(location: str, error: ApiError) -> ApiError:
    """Prefix an error with its location. A YAML error "line 3: …" becomes "web.yaml:3: …"."""
    line = _LINE.match(error.message)
    text = f":{line[1]}: {line[2]}" if line else f": {error.message}"
    return ApiError(error.reason, location + text, error.kind, error.name, error.causes)


def _invalid(message: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, message)


class ManifestText(NamedTuple):
    """The contents of one file."""

    source: str
    """The name to use in error messages."""
    data: bytes


def read_files(filename: str, *, recursive: bool = False) -> Iterator[ManifestText]:
    """Yield the files that one -f value refers to.

    Raises ApiError if one is unreadable or too big.
    """
    if filename == "-":
        yield _check_size(STDIN, sys.stdin.buffer.read(BYTES_MAX + 1))
    elif filename.startswith(("http://", "https://")):
        yield _check_size(filename, _download(filename))
    else:
        try:
            for path in _paths(filename, recursive):
                with path.open("rb") as file:
                    yield _check_size(str(path), file.read(BYTES_MAX + 1))
        except OSError as error:
            message = f"cannot read {error.filename or filename}: {error.strerror}"
            raise ApiError(Reason.BAD_REQUEST, message) from None


def build_kustomization(directory: str) -> ManifestText:
    """Build a kustomization. Raises ApiError if kustomize is not installed or fails."""
    import shutil

    command = next((words for words in KUSTOMIZERS if shutil.which(words[0])), None)
    if command is None:
        message = "-k needs the program kustomize or kubectl, and neither is installed here"
        raise ApiError(Reason.BAD_REQUEST, message)
    try:
        result = subprocess.run(
            [*command, directory],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=KUSTOMIZE_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        message = f"{' '.join(command)} {directory} did not finish within {KUSTOMIZE_S:g} s"
        raise ApiError(Reason.BAD_REQUEST, message) from None
    if result.returncode:
        stderr = result.stderr.decode(errors="replace").strip().removeprefix("error: ")
        raise ApiError(Reason.BAD_REQUEST, f"{' '.join(command)} {directory}: {stderr}")
    return _check_size(directory, result.stdout)


def _paths(filename: str, recursive: bool) -> list[Path]:
    path = Path(filename)
    if path.is_dir():
        entries = path.rglob("*") if recursive else path.iterdir()
        return sorted(file for file in entries if file.suffix in SUFFIXES and file.is_file())
    if not path.exists():  # It may be a glob that the shell did not expand.
        return sorted(Path(path.anchor).glob(str(path.relative_to(path.anchor)))) or [path]
    return [path]


def _download(url: str) -> bytes:
    from holdfast.system.network import downloads

    file = io.BytesIO()
    try:
        downloads.download(
            url, file, BYTES_MAX + 1, silence_s=DOWNLOAD_SILENCE_S, total_s=DOWNLOAD_S
        )
    except downloads.DownloadError as error:
        raise ApiError(Reason.BAD_REQUEST, f"cannot read {url}: {error}") from None
    return file.getvalue()


def _check_size(source: str, data: bytes) -> ManifestText:
    if len(data) > BYTES_MAX:
        raise ApiError(Reason.TOO_LARGE, f"{source} is larger than {BYTES_MAX >> 20} MiB")
    return ManifestText(source, data)
