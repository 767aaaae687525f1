"""Measure Holdfast and then Kubernetes, and print both values and their ratio for each row.

The first run builds Kubernetes' control plane and etcd, which needs Go. As root, both systems run
in a private network namespace, and otherwise on this machine's loopback interface.
"""

from __future__ import annotations

import argparse
import os
import resource
import shutil
import signal
import statistics
import sys
from collections.abc import Mapping, Sequence
from functools import partial

from bench import results
from bench.peers import control_planes, large_objects, rows
from bench.peers.rows import COMPARISONS, ROWS, Samples, Sizes
from bench.programs import enter_new_network_namespace, run_ip
from holdfast.system.packages.outside_programs import INSTALL_COMMAND

SYSTEMS = {"holdfast": control_planes.holdfast, "kubernetes": control_planes.kubernetes}


def parse(words: Sequence[str]) -> tuple[list[str], list[str], Sizes]:
    """Return the systems, rows and sizes that a command line selects."""
    parser = argparse.ArgumentParser("bin/bench peers --", description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--only", choices=SYSTEMS, help="measure only this system")
    for name, default in Sizes()._asdict().items():
        flag = f"--{name.replace('_', '-')}"
        parser.add_argument(flag, type=int, default=default, help=f"default: {default}")
    options = parser.parse_intermixed_args(words)
    sizes = Sizes(*(getattr(options, name) for name in Sizes._fields))
    if unknown := [name for name in options.rows if name not in ROWS]:
        parser.error(f"no row named {', '.join(unknown)}; there are: {', '.join(ROWS)}")
    if sizes.api_workers < 0:
        parser.error("--api-workers must not be negative")
    if min(sizes._replace(api_workers=1)) < 1:
        parser.error("every size must be at least 1")
    if sizes.pods > rows.PODS_PER_NODE_MAX * sizes.nodes:
        parser.error(f"--pods must be at most {rows.PODS_PER_NODE_MAX} times --nodes")
    selected = [name for name in ROWS if name in (options.rows or ROWS)]
    return [options.only] if options.only else list(SYSTEMS), selected, sizes


def measure(system: str, selected: Sequence[str], sizes: Sizes) -> Samples:
    """Measure one system, on a new cluster each for the Deployment, lists and other requests."""
    samples: Samples = {}
    start = SYSTEMS[system]
    if system == "holdfast":
        start = partial(control_planes.holdfast, api_workers=sizes.api_workers)
    if {"pods", "memory"} & set(selected):
        print(f"{system}: {sizes.pods} pods on {sizes.nodes} nodes", file=sys.stderr, flush=True)
        with start(sizes.nodes) as control_plane:
            samples |= rows.deployment(control_plane, sizes)
    if "list" in selected:
        print(f"{system}: list", file=sys.stderr, flush=True)
        with start(1) as control_plane:
            samples |= rows.lists(control_plane, sizes)
    if request_rows := [name for name in rows.REQUEST_ROWS if name in selected]:
        with start(1) as control_plane:
            for name in request_rows:
                print(f"{system}: {name}", file=sys.stderr, flush=True)
                samples |= rows.REQUEST_ROWS[name](control_plane, sizes)
    for name, row in large_objects.ROWS.items():
        if name in selected:
            print(f"{system}: {name}", file=sys.stderr, flush=True)
            with start(1) as control_plane:
                samples |= row(control_plane, sizes)
    return {key: values for key, values in samples.items() if key[0] in selected}


def ratios(ours: Samples, theirs: Samples) -> dict[str, float]:
    """Return how many times better Holdfast is in each row that both systems have."""
    by_row = {}
    for name, row in sorted(
        COMPARISONS.items(), key=lambda item: [*ROWS].index(_sample_key(item[0])[0])
    ):
        if (key := _sample_key(name)) in ours and key in theirs:
            medians = statistics.median(ours[key]), statistics.median(theirs[key])
            by_row[name] = results.advantage(*medians, rows.UNITS[row.result]) or 0.0
    return by_row


def _sample_key(comparison: str) -> tuple[str, str]:
    return comparison.partition(".")[0], COMPARISONS[comparison].result


def table(samples: Mapping[str, Samples]) -> str:
    """Return the comparison as text, given the samples of both systems."""
    lines = [("", "Holdfast", "Kubernetes", "ratio", "(above 1, Holdfast is better)")]
    for name, ratio in ratios(samples["holdfast"], samples["kubernetes"]).items():
        title, result = COMPARISONS[name]
        values = (statistics.median(samples[system][_sample_key(name)]) for system in SYSTEMS)
        cells = (f"{results.format_value(value)} {rows.UNITS[result]}" for value in values)
        lines.append((title, *cells, f"{ratio:.2f}", ""))
    return results.format_table(lines)


def main(words: Sequence[str]) -> None:
    systems, selected, sizes = parse(words)
    if {"get", "create", "custom"} & set(selected) and not shutil.which("wrk"):
        raise SystemExit(f"the rows get, create and custom need wrk: {INSTALL_COMMAND} wrk")
    if "kubernetes" in systems:
        control_planes.build_kubernetes()  # Go downloads modules, so this needs the network.
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stop the clusters, as on Ctrl-C.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    if os.geteuid() == 0:
        enter_new_network_namespace()
        run_ip("link set lo up")
    samples = {}
    for system in systems:
        samples[system] = measure(system, selected, sizes)
        for (name, result), values in samples[system].items():
            side = "" if system == "holdfast" else "reference."
            results.emit(f"peers.{name}.{side}{result}", values, rows.UNITS[result])
    if len(samples) == len(SYSTEMS):
        for name, ratio in ratios(samples["holdfast"], samples["kubernetes"]).items():
            results.emit(f"peers.{name}.ratio", ratio, "x")
        print(f"\n{table(samples)}\n", file=sys.stderr)


if __name__ == "__main__":
    main(sys.argv[1:])
