"""Finds the ``PYTHONPATH`` with which a child process imports the same libraries as this one.

A program may find this package, or a library that it needs, only through ``sys.path``: in the
``site-packages`` of another Python, in a zip file, or in a folder of its own. A child begins
without those additions.

Rules
-----
* A child gets only the places that hold these libraries, and if it needs any of them, those of
  other installed packages. It gets none that it has anyway, because its own children inherit the
  variable and may run another Python.
* The working directory and the script's folder count only for a library that is nowhere else, or
  that this process has loaded from there.
* ``PYTHONPATH`` comes first in a child. So if a place would hide a module of the standard library,
  or a library that this process takes from elsewhere, that module's place goes before it.
"""

from __future__ import annotations

import os
import site
import sys
import sysconfig
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from pathlib import Path
from pkgutil import iter_modules
from typing import Final

LIBRARIES: Final = (
    "click",
    "cryptography",
    "h11",
    "msgpack",
    "msgspec",
    "numpy",
    "pathspec",
    "platformdirs",
    "psutil",
    "pyfastcdc",
    "pysyncobj",
    "rich",
    "sortedcontainers",
    "urllib3",
    "zstandard",
    "_cffi_backend",
    "cffi",
    "markdown_it",
    "mdurl",
    "pygments",
    "typing_extensions",
)
"""The top-level modules of the dependencies, and then of theirs."""
OWN: Final = "tracker_raft"
ROOT: Final = Path(__file__).absolute().parents[2]


def for_child(inherited: Sequence[Path]) -> list[Path]:
    """Return the places for the ``PYTHONPATH`` of a child, in order. They include those that it
    would inherit."""
    standard, usual = _standard_library(), _site_directories()
    users, searched = _users_folders() - {*usual}, [*_searched()]
    searched = [place for place in searched if place not in standard]
    homes = {OWN: ROOT}
    homes |= {name: home for name in LIBRARIES if (home := _home(name, searched, users))}
    added = {*homes.values()} - {*usual, *inherited}
    if any(home in added for name, home in homes.items() if name != OWN):
        installed = {one for one in searched if one not in users and _has_packages(one)}
        added |= installed - {*usual, *inherited}
    hidden = {
        home
        for name, home in homes.items()
        if any(place != home and _spec_in(place, name) for place in added)
    }
    wanted = added | hidden
    places = [one for one in dict.fromkeys([*searched, *homes.values()]) if one in wanted]
    places = _own_code_first(sorted(places, key=users.__contains__), inherited)
    modules = {found.name for found in iter_modules(map(str, wanted))}
    if not modules.isdisjoint(sys.stdlib_module_names):
        places = [*standard, *places]
    # The separator would cut such a path into pieces that mean other places.
    return [place for place in dict.fromkeys(places) if os.pathsep not in str(place)]


def _has_packages(place: Path) -> bool:
    with suppress(OSError):  # Python ignores a place that it cannot read
        return any(place.glob("*.dist-info"))
    return False


def _own_code_first(places: Sequence[Path], inherited: Sequence[Path]) -> list[Path]:
    """Return ``places`` and ``inherited``, with this package before any other copy of it."""
    both = [*places, *inherited]
    for at, place in enumerate(both):
        if _spec_in(place, OWN):
            return both if place == ROOT else [*both[:at], ROOT, *both[at:]]
    return both


def _home(name: str, searched: Iterable[Path], users: set[Path]) -> Path | None:
    """Return the place from which a child should import the library ``name``."""
    loaded = getattr(sys.modules.get(name), "__spec__", None)
    if isinstance(loaded, ModuleSpec) and _is_package(loaded):
        return _place_of(loaded)
    found = [(place, spec) for place in searched if (spec := _spec_in(place, name))]
    if found:  # a single file is more likely a script of the user with the same name
        return min(found, key=lambda one: (one[0] in users, not _is_package(one[1])))[0]
    with suppress(ImportError, ValueError):  # an import hook may know it
        return _place_of(find_spec(name))
    return None


def _spec_in(place: Path, name: str) -> ModuleSpec | None:
    spec = PathFinder.find_spec(name, [str(place)])
    return spec if spec is not None and spec.has_location else None  # not just a folder


def _is_package(spec: ModuleSpec) -> bool:
    return spec.submodule_search_locations is not None


def _place_of(spec: ModuleSpec | None) -> Path | None:
    if spec is None or spec.origin is None or not spec.has_location:
        return None
    folder = Path(spec.origin).absolute().parent
    return folder.parent if _is_package(spec) else folder


def _searched() -> Iterator[Path]:
    """Yield the places of ``sys.path``, and then this package's if a program has taken it out. A
    relative entry means what it meant at its first use."""
    for entry in (*sys.path, str(ROOT)):
        if isinstance(entry, str):
            with suppress(OSError):  # the working directory was removed
                yield Path(getattr(sys.path_importer_cache.get(entry), "path", entry)).absolute()


def _users_folders() -> set[Path]:
    """Return the working directory, and the folder of the main script."""
    folders: set[Path] = set()
    with suppress(OSError):
        if script := getattr(sys.modules.get("__main__"), "__file__", None):
            folders |= {Path(script).absolute().parent, Path(script).resolve().parent}
        folders.add(Path.cwd())
    return folders


def _standard_library() -> list[Path]:
    base = {"base": sys.base_prefix, "platbase": sys.base_exec_prefix}
    pure, built = (Path(sysconfig.get_path(kind, vars=base)) for kind in ("stdlib", "platstdlib"))
    return [pure, built / "lib-dynload"]


def _site_directories() -> list[Path]:
    """Return the ``site-packages`` that a child of this Python has by itself."""
    if sys.flags.no_site:  # then the module site does not know the virtual environment
        return []
    places = [*map(Path, site.getsitepackages())]
    if site.ENABLE_USER_SITE and site.USER_SITE:
        base = os.environ.get("PYTHONUSERBASE") or os.environ.get("HOME") or "/"
        if Path(site.USER_SITE).is_relative_to(base):  # a test may have changed HOME
            places.append(Path(site.USER_SITE))
    return places
