"""Renders the Helm chart."""

from __future__ import annotations

import json
import shutil
import subprocess

import pytest
import yaml

from fleet.pods import ROOT

pytestmark = [
    pytest.mark.extended,
    pytest.mark.skipif(
        not (shutil.which("helm") and shutil.which("kubectl")), reason="helm or kubectl is missing"
    ),
]
CHART = ROOT / "deploy" / "chart"
COMMAND = "echo \"$P2P_SWITCH_PATH\" $$ $(POD_IP) '<é>' \\\n  && true"


def helm(*arguments, values):
    command = ["helm", *arguments, CHART, "--values", "-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True)


def objects(values):
    done = helm("template", "p2p", "--namespace", "fleet", values=values)
    assert done.returncode == 0, done.stderr
    return by_name(filter(None, yaml.safe_load_all(done.stdout)))


def by_name(documents):
    found = {}
    for one in documents:
        name = f"{one['kind']}/{one['metadata']['name']}"
        found[f"{name}/{one['metadata']['namespace']}" if name in found else name] = one
    return found
