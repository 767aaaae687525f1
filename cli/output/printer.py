"""Parse the -o flag, and print objects as YAML, JSON, names, JSONPath or custom columns."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind

FORMATS = (
    "json, yaml, name, wide, jsonpath=TEMPLATE, jsonpath-as-json=TEMPLATE, jsonpath-file=FILE, "
    "custom-columns=SPEC, custom-columns-file=FILE"
)


class OutputFormat(NamedTuple):
    """The parsed value of -o."""

    name: str = ""
    """The format's name, or "" for the default table."""
    template: str = ""
    """The JSONPath template or the custom-columns specification."""
    managed: bool = False
    """Whether JSON and YAML include metadata.managedFields."""

    @property
    def table(self) -> bool:
        """Return whether the format is a table of the kind's columns."""
        return self.name in ("", "wide")

    @property
    def by_name(self) -> bool:
        """Return whether printing the result of a write needs only the object's kind and name."""
        return self.table or self.name == "name"


def parse(text: str) -> OutputFormat:
    """Parse the value of -o.

    Raises click.BadParameter for an unknown format, and ApiError for an unreadable template file.
    """
    name, _, template = text.partition("=")
    if name in ("", "json", "yaml", "name", "wide") and not template:
        return OutputFormat(name)
    if name in ("jsonpath", "jsonpath-as-json", "custom-columns") and template:
        return OutputFormat(name, template)
    if name == "jsonpath-file" and template:
        return OutputFormat("jsonpath", _read_text(template))
    if name == "custom-columns-file" and template:
        return OutputFormat("custom-columns", _read_columns_file(template))
    if name.startswith(("go-template", "template")):
        raise click.BadParameter("Go templates are not supported: use jsonpath=TEMPLATE")
    raise click.BadParameter(f'unknown output format "{text}": choose one of {FORMATS}')


def flag(function: Callable[..., None]) -> Callable[..., None]:
    """Add -o and --show-managed-fields to a command, and pass both as one argument, `output`."""
    output = click.option(
        "-o",
        "--output",
        type=parse,
        default="",
        metavar="FORMAT",
        help=f"Output format: {FORMATS}.",
    )
    managed = click.option(
        "--show-managed-fields",
        is_flag=True,
        help="Keep managedFields when printing objects as JSON or YAML.",
    )

    @output
    @managed
    @functools.wraps(function)
    def with_format(*arguments: Any, **given: Any) -> None:
        show_managed = given.pop("show_managed_fields")
        given["output"] = given["output"]._replace(managed=show_managed)
        function(*arguments, **given)

    return with_format


def _read_text(path: str) -> str:
    try:
        return Path(path).read_text(encoding="utf-8").strip()
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"cannot read {path}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise ApiError(Reason.BAD_REQUEST, f"{path} is not UTF-8 text") from None


def _read_columns_file(path: str) -> str:
    """Read a custom-columns file, which has a line of headers and a line of paths."""
    lines = [line.split() for line in _read_text(path).splitlines()]
    if len(lines) != 2 or len(lines[0]) != len(lines[1]):
        message = f"{path} must have two lines: headers, and as many paths below them"
        raise ApiError(Reason.BAD_REQUEST, message)
    return ",".join(map(":".join, zip(*lines, strict=True)))


def to_json(kind: Kind, message: Any) -> dict[str, Any]:
    """Return the object's JSON, including apiVersion and kind."""
    from holdfast.api import codec

    return codec.to_json(message, kind)


def full_name(kind: Kind, name: str) -> str:
    """Return an object's name as -o name prints it, such as "pod/web" or "deployment.apps/web"."""
    group = f".{kind.group}" if kind.group else ""
    return f"{kind.singular}{group}/{name}"


def print_objects(
    objects: Sequence[tuple[Kind, Any]],
    output_format: OutputFormat,
    *,
    single: bool,
    headers: bool = True,
) -> None:
    """Print objects in a format other than the default table.

    `objects` holds the kind and message of each object, and `output_format` is the output format.
    With `single`, one object is printed by itself instead of in a List. `headers` applies to custom
    columns.
    """
    if output_format.name == "name":
        for kind, message in objects:
            click.echo(full_name(kind, message.metadata.name))
        return
    if output_format.managed or "managedFields" in output_format.template:
        from holdfast.api.managedfields import derived  # Slow to import: it loads the schemas.

        objects = [(kind, derived.with_field_sets(message, kind)) for kind, message in objects]
    trees = [to_json(kind, message) for kind, message in objects]
    if output_format.name in ("json", "yaml") and not output_format.managed:
        for object_tree in trees:
            object_tree["metadata"].pop("managedFields", None)
    document: Any = trees[0] if single and len(trees) == 1 else _list_of(trees)
    if output_format.name == "custom-columns":
        _print_custom_columns(output_format.template, trees, headers)
    else:
        print_json_value(document, output_format)


def print_update(objects: Sequence[tuple[Kind, Any]], output_format: OutputFormat) -> None:
    """Print objects that a watch reports after earlier output, without repeating the headers."""
    if output_format.name == "yaml":
        click.echo("---")
    print_objects(objects, output_format, single=True, headers=False)


def print_json_value(tree: Any, output_format: OutputFormat) -> None:
    """Print a JSON value in an output format: JSON, YAML or a JSONPath template."""
    import json

    if output_format.name == "json":
        click.echo(json.dumps(tree, indent=4, ensure_ascii=False))
    elif output_format.name == "yaml":
        from holdfast.api import codec

        click.echo(codec.dump_yaml(tree), nl=False)
    elif output_format.name == "jsonpath":
        from holdfast.api import jsonpath

        # Without `color`, click would remove escape sequences from a value that goes to a file.
        click.echo(jsonpath.render(output_format.template, tree), nl=False, color=True)
    elif output_format.name == "jsonpath-as-json":
        from holdfast.api import jsonpath

        for values in jsonpath.find_results(output_format.template, tree):
            click.echo(json.dumps(values, indent=4, ensure_ascii=False))
    else:
        raise click.UsageError(
            f"-o {output_format.name} is not supported here: use json, yaml or jsonpath"
        )


def _list_of(trees: list[dict[str, Any]]) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": ""}, "items": trees}


def _print_custom_columns(spec: str, trees: list[dict[str, Any]], headers: bool) -> None:
    """Print custom columns, specified as in `NAME:.metadata.name,NODE:.spec.nodeName`."""
    from holdfast.api import jsonpath
    from holdfast.api.describe import table

    columns = [column.partition(":") for column in spec.split(",")]
    if not all(path for _header, _colon, path in columns):
        raise click.UsageError(f'bad custom-columns "{spec}": write HEADER:.path,…')
    rows = [[_cell(jsonpath.find_values(path, item)) for _h, _c, path in columns] for item in trees]
    header = [name for name, _c, _p in columns] if headers else []
    for line in table.format_table(header, rows):
        click.echo(line)


def _cell(values: list[Any]) -> str:
    import json

    texts = [v if isinstance(v, str) else json.dumps(v, ensure_ascii=False) for v in values]
    return ",".join(texts) or "<none>"
