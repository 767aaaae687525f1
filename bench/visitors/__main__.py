"""Measure what visitors cost the gateway, nginx and Caddy. ROWS selects some of the rows.

It needs root, and runs in its own network namespace. bench/README.md describes each row.
"""

from __future__ import annotations

import asyncio
import resource
import shutil
import statistics
import sys
from collections.abc import Mapping, Sequence

import click
import uvloop

from bench.gateway_servers import BACKENDS
from bench.programs import enter_new_network_namespace, run_ip
from bench.results import emit, format_table, format_value
from bench.visitors import browsers
from bench.visitors.application import PHOTO
from bench.visitors.costs import VISITS, cpu_times_s, measure_visit
from bench.visitors.proxies import SiteProxy, running_proxies
from holdfast.system.packages.outside_programs import INSTALL_COMMAND

_STREAMS = ("websockets", "event_streams")
_IDLE_S = 3.0

_Table = list[list[str]]


def _report(row: str, unit: str, runs: Mapping[str, Sequence[float]]) -> list[str]:
    """Print a row's results and their ratios to nginx's, and return its line of the summary."""
    for name, values in runs.items():
        emit(f"gateway.visitors.{row}.{name}", values, unit)
    columns = [runs[name] for name in ("holdfast", "nginx", "caddy")]
    for name in ("holdfast", "caddy"):
        ratios = [value / nginx for value, nginx in zip(runs[name], runs["nginx"], strict=True)]
        emit(f"gateway.visitors.{row}.{name}_to_nginx", ratios, "x")
        columns.append(ratios)
    return [row, *(format_value(statistics.median(values)) for values in columns), unit]


def _measure_visit(proxies: Sequence[SiteProxy], row: str, rounds: int, scale: float) -> list[str]:
    visit = VISITS[row]
    costs = measure_visit(proxies, visit, rounds, scale)
    if visit.is_compressed:
        for name, size_bytes in costs.sizes_bytes.items():
            emit(f"gateway.visitors.{row}.size.{name}", size_bytes, "bytes")
    body_bytes = max(len(visit.body or b""), len(visit.response))
    factor, unit = (1e9 / body_bytes, "s/GB") if body_bytes >= len(PHOTO) else (1e6, "µs")
    runs = {name: [factor * each_s for each_s in cpu_s] for name, cpu_s in costs.cpu_s.items()}
    return _report(f"{row}.cpu", unit, runs)


def _memory_bytes(proxy: SiteProxy) -> int:
    return sum(process.memory_info().rss for process in proxy.processes)


async def _measure_streams(proxies: Sequence[SiteProxy], row: str) -> _Table:
    counts, memory_kb = {}, {}
    for proxy in reversed(proxies):
        before_bytes = _memory_bytes(proxy)
        async with browsers.idle_streams(proxy, is_websocket=row == "websockets") as count:
            before_s = cpu_times_s(proxies)[proxy.name]
            await asyncio.sleep(_IDLE_S)
            share = (cpu_times_s(proxies)[proxy.name] - before_s) / _IDLE_S
            if not 0 < count <= (kept := browsers.application_totals()["streams"]):
                raise SystemExit(f"{proxy.name} has kept {kept} of {count} {row} open")
            counts[proxy.name] = [count]
            memory_kb[proxy.name] = [(_memory_bytes(proxy) - before_bytes) / count / 1000]
        emit(f"gateway.visitors.{row}.idle_cpu.{proxy.name}", 100 * share, "% of a core")
    return [_report(f"{row}.count", "streams", counts), _report(f"{row}.memory", "kB", memory_kb)]


async def _measure(rows: Sequence[str], rounds: int, scale: float, descriptors: int) -> _Table:
    table = [["", "Holdfast", "nginx", "Caddy", "Holdfast/nginx", "Caddy/nginx", ""]]
    if visits := [row for row in rows if row in VISITS]:
        async with running_proxies(descriptors) as proxies:
            ours, nginx = map(browsers.forwarded_headers, proxies[:2])
            if ours != nginx:
                raise SystemExit(f"only one of nginx and the gateway sends {sorted(ours ^ nginx)}")
            table += [_measure_visit(proxies, row, rounds, scale) for row in visits]
    for row in filter(_STREAMS.__contains__, rows):
        # New processes have no freed memory to use again.
        async with running_proxies(descriptors) as proxies:
            table += await _measure_streams(proxies, row)
    return table


@click.command(help=(__doc__ or "").partition("\n\n")[0])
@click.argument("rows", nargs=-1, type=click.Choice([*VISITS, *_STREAMS]))
@click.option("--rounds", type=click.IntRange(1), default=5, help="Turns of each proxy in a row.")
@click.option("--scale", type=click.FloatRange(0.001, 5), default=1.0, help="Scales each turn.")
@click.option(
    "--descriptors",
    type=click.IntRange(1024, resource.getrlimit(resource.RLIMIT_NOFILE)[1], clamp=True),
    default=6000,
    help="The limit of each process.",
)
def main(rows: Sequence[str], rounds: int, scale: float, descriptors: int) -> None:
    if not all(map(shutil.which, ("h2load", "nginx", "caddy"))):
        packages = "nghttp2-client nginx caddy"
        raise SystemExit(f"this benchmark needs more programs: {INSTALL_COMMAND} {packages}")
    enter_new_network_namespace()
    run_ip("link set lo up", f"address add {BACKENDS[0]}/32 dev lo")
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    table = uvloop.run(_measure(rows or [*VISITS, *_STREAMS], rounds, scale, descriptors))
    print(format_table(table), file=sys.stderr)


if __name__ == "__main__":
    main()
