"""Run ruff, mypy, the layer contracts, and the unit and integration tests of what has changed."""

import re
import subprocess
import sys
from pathlib import Path

import click

ROOT = Path(__file__).resolve().parent.parent
UNIT, INTEGRATION = Path("tests/unit"), Path("tests/integration")
DRIVERS = Path("tests/drivers")
IMPORTERS_MAX = 10
"""A module that more integration tests import is their tool, and not their subject."""
PACKAGES = ("tracker_raft", "peer", "bench")
LINT_IMPORTS = "from importlinter.cli import lint_imports_command; lint_imports_command()"
TOOLS = {
    "ruff check": ("-m", "ruff", "check", "."),
    "ruff format": ("-m", "ruff", "format", "--check", "."),
    "layer contracts": ("-c", LINT_IMPORTS, "--no-logo"),
    "mypy": ("-m", "mypy"),
}


def git(*arguments):
    done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True)
    if done.returncode:
        raise click.ClickException(f"{done.stderr.strip()}. Name a commit with --since")
    return done.stdout


def changed_files(since):
    """Return the files that have changed since this branch left ``since``, committed or not."""
    changed = git("diff", "-z", "--name-only", "--no-renames", "--merge-base", since, "--")
    new = git("ls-files", "-z", "--others", "--exclude-standard")
    return [Path(name) for name in (changed + new).split("\0") if name]


def affected_by(changed, sources):
    """Return the tests for one changed file. ``sources`` maps each test to its text."""
    if changed.suffix == ".md":
        return {Path("tests/test_docs.py")}
    if changed.name == "conftest.py":
        return below(UNIT if changed.parent == UNIT.parent else changed.parent, sources)
    if DRIVERS in changed.parents:
        return importers(dotted(changed.relative_to(DRIVERS)), sources)
    if changed.parts[0] in PACKAGES:
        return of_module(changed, sources)
    return {changed} & sources.keys()


def of_module(changed, sources):
    """Return the tests of a module's package, and those that import the module. The tests of a
    top-level package count for its subpackages only if these have no others."""
    packages = changed.parents[:-2] or [changed.parent]
    importing = importers(dotted(changed), sources)
    unit = mirrored(UNIT, packages, sources) or below(UNIT, importing)
    integration = mirrored(INTEGRATION, packages, sources) | below(INTEGRATION, importing)
    return unit | integration or mirrored(INTEGRATION, changed.parts[:1], sources)


def dotted(path):
    return ".".join(path.with_suffix("").parts).removesuffix(".__init__")


def mirrored(top, packages, sources):
    """Return the tests in the first folder below ``top`` that mirrors one of these packages."""
    for package in packages:
        if found := {test for test in sources if test.parent == top / package}:
            return found
    return set()


def below(folder, tests):
    return {test for test in tests if folder in test.parents}


def importers(module, sources):
    package, _, name = map(re.escape, module.rpartition("."))
    whole = rf"^(from|import) {re.escape(module)}\b"
    by_name = rf"^from {package} import (\([^)]*|.*)\b{name}\b"
    statement = re.compile(f"{whole}|{by_name}", re.MULTILINE)
    found = {test for test, text in sources.items() if statement.search(text)}
    return found if len(below(INTEGRATION, found)) <= IMPORTERS_MAX else below(UNIT, found)


def passes(name, arguments):
    """Run Python with these arguments. Print its verdict, and its output if it has failed."""
    done = subprocess.run([sys.executable, *arguments], cwd=ROOT, capture_output=True, text=True)
    print(f"{name}: FAILED\n{done.stdout}{done.stderr}" if done.returncode else f"{name}: ok")
    return done.returncode == 0


def chosen_tests_pass(changed):
    files = [file for top in (UNIT, INTEGRATION) for file in (ROOT / top).rglob("test_*.py")]
    sources = {file.relative_to(ROOT): file.read_text(encoding="utf-8") for file in files}
    tests = sorted({test for file in changed for test in affected_by(file, sources)})
    if not tests:
        print("tests: no quick one belongs to a changed file; CONTRIBUTING.md names the others")
        return True
    command = [sys.executable, "-m", "pytest", "-q", "-n", "auto", "--durations=1", *tests]
    return subprocess.run(command, cwd=ROOT).returncode in (0, 5)  # 5: all are marked "full"


@click.command(help=__doc__)
@click.option("--since", default="main", show_default=True, help="The commit to compare with.")
@click.option("--no-tests", is_flag=True, help="Run only ruff, mypy and the layer contracts.")
def main(since, no_tests):
    sys.stdout.reconfigure(line_buffering=True)
    changed = [] if no_tests else changed_files(since)
    verdicts = [passes(name, arguments) for name, arguments in TOOLS.items()]
    if not no_tests:
        verdicts.append(chosen_tests_pass(changed))
    sys.exit(0 if all(verdicts) else 1)


if __name__ == "__main__":
    main()
