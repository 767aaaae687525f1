"""An import hook that keeps the module and attribute names of earlier Holdfast releases working.

`holdfast/__init__.py` installs the hook. It hands each failed lookup to `holdfast._compat.renamed`,
which knows the names of earlier releases, and has it restore the old members and parameters of each
imported module. Holdfast's own programs use only current names, and never load that module.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

_PREFIX = "holdfast."
_RENAMED = "holdfast._compat.renamed"
_own_getattrs: dict[ModuleType, object] = {}
"""The modules that were given a fallback, each with the `__getattr__` that it had, or None."""


def _is_own_program() -> bool:
    """Return whether this process is the `holdfast` script, or `python -m holdfast.MODULE`."""
    if sys.argv[:1] == ["-m"]:  # Python is still looking for the module.
        return sys.orig_argv[-len(sys.argv)].startswith(_PREFIX)
    return bool(sys.argv) and sys.argv[0].rpartition("/")[2] == "holdfast"


IS_OWN_PROGRAM = _is_own_program()


class RenamedModuleFinder:
    """The meta path finder for the modules below `holdfast`."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of a current module, else that of a moved module, else None."""
        if not name.startswith(_PREFIX) or name == _RENAMED:
            return None
        spec = PathFinder.find_spec(name, path, target)
        # After a package has moved, a Git checkout may still have its old directory, containing
        # only __pycache__. Such a directory must not hide the moved package.
        if spec is None or (spec.origin is None and not _has_source(spec)):
            from holdfast._compat import renamed

            return renamed.find_module(name) or spec
        if type(spec.loader) is SourceFileLoader and spec.origin:
            spec.loader = _FallbackLoader(name, spec.origin)
        return spec


class _FallbackLoader(SourceFileLoader):
    """Load a module as usual, then give it a `__getattr__` for the names that it used to have."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        own_getattr = vars(module).get("__getattr__")

        def fallback(name: str) -> object:
            if own_getattr is not None:
                try:
                    return own_getattr(name)
                except AttributeError:
                    pass
            if _may_be_old(module, name):
                from holdfast._compat import renamed

                return renamed.find_name(module, name)
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

        vars(module)["__getattr__"] = fallback
        _own_getattrs[module] = own_getattr
        if not IS_OWN_PROGRAM:
            from holdfast._compat import renamed

            renamed.adapt_module(module)


def _may_be_old(module: ModuleType, name: str) -> bool:
    """Return whether a missing attribute may be a name from an earlier release.

    This is False for the failed lookups that every ordinary import makes.
    """
    if name == "__path__":
        # `from module import name` only probes for __path__. The import of a submodule needs it,
        # which matters for a module that used to be a package.
        return sys._getframe(2).f_code.co_name == "_find_and_load_unlocked"  # noqa: SLF001
    if name.startswith("_"):
        return False
    path = vars(module).get("__path__")
    spec = path and PathFinder.find_spec(f"{module.__name__}.{name}", path)
    return not (spec and (spec.origin or _has_source(spec)))


def _has_source(spec: ModuleSpec) -> bool:
    """Return whether a package without `__init__.py` holds any Python file.

    The packages of generated protobuf modules have no `__init__.py`.
    """
    import os

    return any(
        name.endswith(".py")
        for directory in spec.submodule_search_locations or ()
        for _, _, names in os.walk(directory)
        for name in names
    )


def install() -> None:
    """Put the finder in front of Python's own."""
    sys.meta_path.insert(0, RenamedModuleFinder())


def uninstall() -> None:
    """Remove the finder and all fallbacks. Holdfast's own programs call this when they start.

    They use no old names, and Python looks attributes up faster in a module without `__getattr__`.
    """
    sys.meta_path[:] = [
        finder for finder in sys.meta_path if not isinstance(finder, RenamedModuleFinder)
    ]
    while _own_getattrs:
        module, own_getattr = _own_getattrs.popitem()
        if own_getattr is None:
            del vars(module)["__getattr__"]
        else:
            vars(module)["__getattr__"] = own_getattr
