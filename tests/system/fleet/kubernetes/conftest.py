"""One real cluster for all stages, and the figures that they measure."""

import os

import pytest
from fleet import real_cluster


@pytest.fixture(scope="module")
def cluster():
    if reason := real_cluster.why_unavailable():
        pytest.skip(reason)
    if os.environ.get("PYTEST_XDIST_WORKER"):
        pytest.skip("the stages share one Kubernetes cluster, so run them without -n")
    with real_cluster.running() as running:
        yield running


@pytest.fixture
def figures(request, capsys):
    """Prints a measurement. No verdict depends on it, because it depends on the machine."""

    def show(text):
        with capsys.disabled():
            print(f"\n{request.node.name}: {text}")

    return show


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed and (cluster := (item.funcargs or {}).get("cluster")):
        report.sections.append(("the cluster", cluster.describe()))
    return report
