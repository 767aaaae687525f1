"""Entry point of `bin/bundle`: build a bundle and print its path.

Progress goes to standard error.
"""

from __future__ import annotations

import platform
import tempfile
from pathlib import Path

import click

from bundle import BundleError, archive, debs, lock, wheels
from bundle.archive import Manifest
from bundle.package import assembly, deb, layers
from bundle.target import PROCESSORS

ROOT = Path(__file__).parents[1]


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
                manifest = _build_product_bundle(folder)
            else:
                codename = distribution or debs.host_codename()
                manifest = _build_offline_bundle(
                    folder, codename, architecture or _own_architecture(), sources
                )
            (folder / "manifest.json").write_text(manifest.text())
            archive.write(folder, out / manifest.file)
    except (BundleError, OSError) as error:
        raise click.ClickException(str(error)) from None
    click.echo(out / manifest.file)


def _build_product_bundle(folder: Path) -> Manifest:
    product = _build_wheel(folder)
    (folder / "requirements.txt").write_text(archive.requirements([product], complete=False))
    return Manifest(archive.release(product, lock.read()))


def _build_offline_bundle(
    folder: Path, distribution: str, architecture: str, sources: Path | None
) -> Manifest:
    texts = [sources.read_text("utf-8-sig")] if sources else debs.host_sources(distribution)
    debian_sources = sources if distribution == layers.DISTRIBUTION else None
    with assembly.assembled(architecture, debian_sources, update=True) as (tree, manifest):
        package = deb.write(tree, manifest, folder, fast=True).rename(folder / "holdfast.deb")
        _say(f"fetching the dependencies from {distribution} for {architecture}")
        apt = debs.Apt(layers.CACHE / f"apt-{distribution}-{architecture}", architecture, texts)
        chosen = apt.choose([str(package), "haproxy"])
        apt.fetch([each for each in chosen if each.name != "holdfast"], folder / "debs")
    return Manifest(manifest.release, distribution, architecture)


def _build_wheel(folder: Path) -> wheels.Wheel:
    _say("building the wheel")
    (folder / "wheels").mkdir()
    return wheels.build(folder / "wheels")


def _own_architecture() -> str:
    machine = platform.machine()
    for architecture, name in PROCESSORS.items():
        if name == machine:
            return architecture
    raise BundleError(
        f"specify --architecture: Holdfast does not support this machine's ({machine})"
    )


def _say(text: str) -> None:
    click.echo(f"bundle: {text}", err=True)


if __name__ == "__main__":
    main(prog_name="bin/bundle")
