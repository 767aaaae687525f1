"""`holdfast create`: create objects from files. Its subcommands generate one object from flags."""

from __future__ import annotations

from typing import Any

import click
from click.core import ParameterSource

from holdfast.cli import creation, session
from holdfast.cli.commands import create_access, create_from_flags
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import manifests
from holdfast.cli.input.pflag import KindGroup
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget


@click.group("create", cls=KindGroup, invoke_without_command=True)
@manifests.flags
@session.flags
@write_results.flags
@click.pass_context
def command(context: click.Context, /, target: ClusterTarget, **opts: Any) -> None:
    """Create resources from -f FILE, or one from flags, as in `create deployment web --image=…`."""
    from holdfast.cli.input import last_applied

    if context.invoked_subcommand is not None:
        parameter_source = context.get_parameter_source
        if any(parameter_source(name) is not ParameterSource.DEFAULT for name in opts):
            raise click.UsageError("flags go after the type: `create configmap NAME --dry-run=…`")
        return
    failures = ErrorCollector()
    objects = manifests.read(target, opts, failures)
    new_objects = [creation.NewObject(m.kind, last_applied.to_create(m), m.source) for m in objects]
    creation.create(target, new_objects, opts, create_from_flags.MANAGER)
    failures.exit_if_failed()


# Register the subcommands, such as `create configmap`.
for made in (*create_from_flags.COMMANDS, *create_access.COMMANDS):
    command.add_command(made)
