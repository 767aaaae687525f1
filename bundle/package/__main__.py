"""Entry point of `bin/package`: build the Debian package and print its path."""

from __future__ import annotations

from pathlib import Path

import click

from bundle import ROOT, BundleError
from bundle.package import assembly, deb
from bundle.target import PROCESSORS
from holdfast.system.packages import package_files


@click.command(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100})
@click.option(
    "--architecture",
    type=click.Choice(sorted(PROCESSORS)),
    default=package_files.own_architecture,
    help="Target architecture. Defaults to this machine's.",
)
@click.option(
    "--fast",
    is_flag=True,
    help="Compress less, and do not look for updates of the cached Debian packages.",
)
@click.option(
    "--sources",
    type=click.Path(dir_okay=False, exists=True, path_type=Path),
    help="File with apt sources for Debian 12. Defaults to this machine's mirror or Debian's.",
)
@click.option(
    "--out",
    type=click.Path(file_okay=False, path_type=Path),
    default=ROOT / "dist",
    help="Output directory. Defaults to dist in the checkout.",
)
def main(architecture: str, fast: bool, sources: Path | None, out: Path) -> None:
    """Build the Debian package from this checkout, and print its path."""
    try:
        with assembly.assembled(architecture, sources, update=not fast) as (tree, manifest):
            click.echo(deb.write(tree, manifest, out, fast=fast))
    except (BundleError, OSError) as error:
        raise click.ClickException(str(error)) from None


if __name__ == "__main__":
    main(prog_name="bin/package")
