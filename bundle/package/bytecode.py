"""Byte-compile a directory. The package's own Python runs this script: `bytecode.py TREE CACHE`.

CACHE holds the latest result for each file, so only changed files are compiled. Python validates
the results by the hash of their source, because copying a release can change modification times.
"""

from __future__ import annotations

import functools
import importlib.util
import os
import py_compile
import sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

_SOURCE_HASH = slice(8, 16)  # PEP 552
_PROCESSES_MAX = 8


def compile_tree(tree: Path, cache: Path) -> None:
    """Give each module in `tree` its file in __pycache__."""
    sources = sorted(tree.rglob("*.py"))
    with ProcessPoolExecutor(min(len(os.sched_getaffinity(0)), _PROCESSES_MAX)) as pool:
        list(pool.map(functools.partial(_compile, tree, cache), sources, chunksize=64))


def _compile(tree: Path, cache: Path, source: Path) -> None:
    name = source.relative_to(tree)
    cached = cache / name.with_suffix(".pyc")
    source_hash = importlib.util.source_hash(source.read_bytes())
    if not cached.exists() or cached.read_bytes()[_SOURCE_HASH] != source_hash:
        mode = py_compile.PycInvalidationMode.CHECKED_HASH
        py_compile.compile(str(source), str(cached), str(name), True, invalidation_mode=mode)
    compiled = Path(importlib.util.cache_from_source(source))
    compiled.parent.mkdir(exist_ok=True)
    os.link(cached, compiled)


if __name__ == "__main__":
    compile_tree(Path(sys.argv[1]), Path(sys.argv[2]))
