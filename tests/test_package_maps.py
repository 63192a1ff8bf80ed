"""A visitor finds the way by folders and by the docstrings of packages.

If a test here fails, the product still works, but its map no longer matches the code.
"""

import ast
import pkgutil
import re
import tomllib
from importlib.util import resolve_name
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
ENTRIES_MAX = {"tracker_raft": 19, "peer": 20}
UNMAPPED_MAX = 5
"""A package with no more modules than this needs no map."""
COLLECTIONS = {"support"}
"""Their parts belong to different layers, so a contract names the parts."""
OTHER_PARTS = {"fleet", "origins", "gateways"}
"""A contract of their own keeps the core from importing them."""

PACKAGES = sorted(
    ".".join(path.parent.relative_to(ROOT).parts)
    for top in ENTRIES_MAX
    for path in (ROOT / top).rglob("__init__.py")
)


def path_of(module):
    return ROOT.joinpath(*module.split("."))


def exists(module):
    path = path_of(module)
    return path.with_suffix(".py").is_file() or (path / "__init__.py").is_file()


def entries(package):
    """Return the full names of the modules and packages directly inside a package."""
    names = {one.name for one in pkgutil.iter_modules([str(path_of(package))])}
    return {f"{package}.{name}" for name in names - {"__main__"}}


def references(package, roles):
    """Return the targets of these Sphinx roles in the docstring of a package."""
    source = (path_of(package) / "__init__.py").read_text(encoding="utf-8")
    docstring = ast.get_docstring(ast.parse(source)) or ""
    return re.findall(rf":(?:{roles}):`~?([\w.]+)`", docstring)


def full_name(name, package):
    if name.partition(".")[0] in ENTRIES_MAX:
        return name
    return resolve_name(name if name.startswith(".") else f".{name}", package)


def named_modules(package):
    return {full_name(name, package) for name in references(package, "mod")}


def layered_modules():
    """Return the full names of the modules that some layers contract names."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    found = set()
    for contract in settings["tool"]["importlinter"]["contracts"]:
        if contract["type"] == "layers":
            prefixes = [f"{one}." for one in contract.get("containers", [])] or [""]
            names = re.findall(r"[\w.]+", " ".join(contract["layers"]))
            found.update(prefix + name for prefix in prefixes for name in names)
    return found


def test_a_large_package_names_all_its_modules():
    """Broken: a reader who follows the map never learns of a module."""
    omitted = [
        module
        for package in PACKAGES
        if "cli" not in package.split(".") and len(entries(package)) > UNMAPPED_MAX
        for module in sorted(entries(package) - named_modules(package))
    ]
    assert not omitted, f"name these with :mod: in the docstrings of their packages: {omitted}"


def test_a_package_names_no_module_that_does_not_exist():
    """Broken: the map sends a reader to a module that was moved or removed."""
    missing = [
        f"{package} names {module}"
        for package in PACKAGES
        for module in sorted(named_modules(package))
        if not exists(module)
    ]
    assert not missing, "\n".join(missing)


def test_the_functions_that_a_package_points_to_exist():
    """Broken: the map says that a write is committed in a function that was renamed."""
    targets = [
        full_name(name, package)
        for package in PACKAGES
        for name in references(package, "func|meth|class")
        if name.startswith((".", "tracker_raft.", "peer."))
    ]
    assert targets
    for target in targets:
        pkgutil.resolve_name(target)  # raises if the name does not exist


@pytest.mark.parametrize("package", ENTRIES_MAX)
def test_the_top_of_a_package_has_few_entries(package):
    """Broken: the core is lost among helpers."""
    found = sorted(entries(package))
    assert len(found) <= ENTRIES_MAX[package], f"move one of these into a package: {found}"


@pytest.mark.parametrize("package", ENTRIES_MAX)
def test_a_layers_contract_names_each_top_level_entry(package):
    """Broken: a part may import any other, and no tool notices a circle."""
    layered = layered_modules()
    for collection in (f"{package}.{name}" for name in COLLECTIONS):
        if any(module.startswith(f"{collection}.") for module in layered):
            layered.add(collection)
    omitted = sorted(entries(package) - layered - {f"{package}.{name}" for name in OTHER_PARTS})
    assert not omitted, f"add these to a layers contract in pyproject.toml: {omitted}"


@pytest.mark.parametrize("package", ENTRIES_MAX)
def test_a_root_docstring_names_five_files_that_exist(package):
    """Broken: the first file that a newcomer looks for is not there."""
    source = (ROOT / package / "__init__.py").read_text(encoding="utf-8")
    files = re.findall(r"^\d\. ``(\S+)``", source, re.MULTILINE)
    assert [(ROOT / package / name).is_file() for name in files] == [True] * 5


@pytest.mark.parametrize("path", ["write", "fetch", "rollout"])
def test_the_architecture_follows_functions_that_exist(path):
    """Broken: the walk through the code names a function that was moved or renamed."""
    page = (ROOT / "docs/internals/architecture.md").read_text(encoding="utf-8")
    table = page.partition(f"## One {path}\n\n")[2].partition("\n\n")[0]
    head, _, *steps = table.splitlines()
    folder = "".join(re.findall(r"`(.+)`", head))
    assert len(steps) >= 5
    for step in steps:
        function, file = re.findall(r"\| `(\S+)`", step)
        module = (folder + file).removesuffix(".py").replace("/", ".")
        pkgutil.resolve_name(f"{module}:{function}")  # raises if the name does not exist
        source = (ROOT / folder / file).read_text(encoding="utf-8")
        assert f"def {function.rpartition('.')[2]}(" in source, f"{file} only imports {function}"
