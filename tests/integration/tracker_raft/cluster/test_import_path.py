"""A child imports the same libraries as its starter, wherever that has found them."""

import marshal
import os
import re
import subprocess
import sys
import sysconfig
import tomllib
import venv
import zipfile
from importlib.machinery import SourceFileLoader
from importlib.util import MAGIC_NUMBER
from pathlib import Path

import click
import pytest
from waiting import LIMIT_S

from tracker_raft.cluster import import_path
from tracker_raft.cluster.import_path import ROOT

SITE = Path(click.__file__).parents[1]
TRAP = "raise SystemExit(f'{__file__} was imported')"
PROGRAM = """
import os, site, subprocess, sys
{set_up}
from tracker_raft.cluster.process import child_environment
{then}
child = "import click, msgpack, queue, wave, tracker_raft as t; print(t.__file__, msgpack.__file__)"
subprocess.run([sys.executable, "-P", "-c", child], env=child_environment(), cwd="/", check=True)
"""


@pytest.fixture
def run(tmp_path):
    """Run a program with a Python that has no packages, and return the words that it prints."""
    venv.create(tmp_path / "bare", symlinks=True)
    (tmp_path / "app").mkdir()

    def run(program):
        (tmp_path / "app/main.py").write_text(program)
        environment = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
        return subprocess.check_output(
            [tmp_path / "bare/bin/python", "main.py"],
            cwd=tmp_path / "app",
            env=environment,
            text=True,
            timeout=LIMIT_S,
        ).split()

    return run


def bytecode_of(path):
    """Without it, each process would compile every module of a zip file twice."""
    code = SourceFileLoader(path.stem, str(path)).get_code(path.stem)
    unchecked = (1).to_bytes(4, "little") + bytes(8)
    return MAGIC_NUMBER + unchecked + marshal.dumps(code)


@pytest.mark.full
def test_a_cluster_starts_from_a_zip_file_and_the_packages_of_another_python(tmp_path, run):
    """Broken: Cluster.up fails in a zipapp, under shiv or in a notebook."""
    with zipfile.ZipFile(tmp_path / "app.pyz", "w") as archive:
        for path in (*ROOT.glob("tracker_raft/**/*.py"), *ROOT.glob("peer/**/*.py")):
            archive.write(path, path.relative_to(ROOT))
            archive.writestr(f"{path.relative_to(ROOT)}c", bytecode_of(path))
    said = run(
        f"import sys; sys.path += ['../app.pyz', {str(SITE)!r}]\n"
        "from tracker_raft.testing import ChaosCluster\n"
        "with ChaosCluster.up(1, agents=1) as cluster: print(cluster.leader())"
    )
    assert said == ["n1"]


@pytest.mark.full
@pytest.mark.parametrize("own", ["app", "libs"], ids=["beside the script", "in its own folder"])
def test_a_child_finds_each_library_and_no_module_of_the_user(tmp_path, run, own):
    """Broken: a child lacks a library, or takes a file of the user or an old backport for one."""
    for folder in ("libs", "only"):
        (tmp_path / folder).mkdir()
    (tmp_path / own / "tracker_raft").symlink_to(ROOT / "tracker_raft")
    (tmp_path / "only/msgpack").symlink_to(SITE / "msgpack")
    for trap in ("app/click.py", "app/wave.py", "only/wave.py"):
        (tmp_path / trap).write_text(TRAP)
    set_up = f"sys.path += ['../libs', '../only', {str(SITE)!r}]"
    said = run(PROGRAM.format(set_up=set_up, then="os.chdir('/')"))
    found = [Path(os.path.normpath(one)) for one in said]
    assert [one.parents[1] for one in found] == [tmp_path / own, tmp_path / "only"]


def test_a_child_gets_no_place_that_it_has_or_does_not_need(tmp_path, monkeypatch):
    """Broken: a switch command that runs another Python imports the packages of ours."""
    (tmp_path / "helpers.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    places = import_path.for_child([])
    assert tmp_path not in places
    assert not {Path(sysconfig.get_path(kind)) for kind in ("stdlib", "purelib")} & {*places}


def test_the_list_of_libraries_has_each_dependency():
    """Broken: a child lacks a new dependency that lies in a folder of its own."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    names = {re.match(r"[\w-]+", one)[0].replace("-", "_") for one in project["dependencies"]}
    assert names <= {*import_path.LIBRARIES}


def test_a_child_that_has_its_libraries_gets_no_other_packages(tmp_path, monkeypatch):
    """Broken: the vendored packages of setuptools put a backport before the standard library."""
    (tmp_path / "vendored/platformdirs").mkdir(parents=True)
    (tmp_path / "vendored/platformdirs/__init__.py").write_text(TRAP)
    (tmp_path / "vendored/platformdirs-1.dist-info").mkdir()
    before = import_path.for_child([])
    monkeypatch.setattr("sys.path", [*sys.path, str(tmp_path / "vendored")])
    assert import_path.for_child([]) == before


def test_a_place_that_cannot_be_read_has_no_packages(tmp_path, monkeypatch):
    def refused(*_):
        raise PermissionError

    monkeypatch.setattr(Path, "glob", refused)
    assert not import_path._has_packages(tmp_path)
