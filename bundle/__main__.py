"""Entry point of `bin/bundle`: build a bundle and print its path.

Progress goes to standard error.
"""

from __future__ import annotations

import tempfile
from pathlib import Path

import click

from bundle import ROOT, BundleError, archive, debs
from bundle.archive import Manifest
from bundle.package import assembly, deb, layers, mirrors, source
from bundle.package.commands import say
from bundle.target import PROCESSORS
from holdfast.system.packages import package_files


@click.command(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100})
@click.option(
    "--product-only",
    is_flag=True,
    help="Omit the dependencies, which machines then get from their own apt sources and Python"
    " index.",
)
@click.option(
    "--distribution",
    metavar="CODENAME",
    help="Codename of the target distribution, such as trixie. Defaults to this machine's.",
)
@click.option(
    "--architecture",
    type=click.Choice(sorted(PROCESSORS)),
    help="Target architecture. Defaults to this machine's.",
)
@click.option(
    "--sources",
    type=click.Path(dir_okay=False, exists=True, path_type=Path),
    help="File with apt sources for the target. Defaults to this machine's, with the codename"
    " replaced.",
)
@click.option(
    "--out",
    type=click.Path(file_okay=False, path_type=Path),
    default=ROOT / "dist",
    help="Output directory. Defaults to dist in the checkout.",
)
def main(
    product_only: bool,
    distribution: str | None,
    architecture: str | None,
    sources: Path | None,
    out: Path,
) -> None:
    """Build an offline installation bundle from this checkout, and print its path."""
    if product_only and (distribution or architecture or sources):
        raise click.UsageError("--product-only cannot be used with flags that select a target")
    try:
        with tempfile.TemporaryDirectory(prefix="holdfast-bundle-") as scratch:
            folder = Path(scratch)
            if product_only:
                manifest = Manifest(source.write_bundle(folder), changed_at=deb.source_date())
            else:
                codename = distribution or debs.host_codename()
                manifest = _build_offline_bundle(
                    folder, codename, architecture or package_files.own_architecture(), sources
                )
            (folder / "manifest.json").write_text(manifest.text())
            archive.write(folder, out / manifest.file)
    except (BundleError, OSError) as error:
        raise click.ClickException(str(error)) from None
    click.echo(out / manifest.file)


def _build_offline_bundle(
    folder: Path, distribution: str, architecture: str, sources: Path | None
) -> Manifest:
    texts = [sources.read_text("utf-8-sig")] if sources else debs.host_sources(distribution)
    debian_sources = sources if distribution == mirrors.DISTRIBUTION else None
    with assembly.assembled(architecture, debian_sources, update=True) as (tree, manifest):
        package = deb.write(tree, manifest, folder, fast=True).rename(folder / archive.PACKAGE)
        say(f"fetching the dependencies from {distribution} for {architecture}")
        apt = debs.Apt(layers.CACHE / f"apt-{distribution}-{architecture}", architecture, texts)
        chosen = apt.choose([str(package), "haproxy", "restic"])
        apt.fetch([each for each in chosen if each.name != "holdfast"], folder / "debs")
    return Manifest(manifest.release, distribution, architecture)


if __name__ == "__main__":
    main(prog_name="bin/bundle")
