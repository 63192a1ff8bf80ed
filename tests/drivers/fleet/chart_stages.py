"""Fixtures that install the chart on the real cluster, and serve a model with it."""

import uuid

import pytest

from fleet.installation import Installation


@pytest.fixture
def p2p(cluster):
    return Installation(cluster)


@pytest.fixture
def installed(p2p):
    if not (p2p.has("secrets -l owner=helm") and p2p.has("-n models pvc p2p-models")):
        p2p.wipe()
        p2p.paste("Install")
    p2p.settle()
    return p2p


@pytest.fixture
def serving(installed):
    """Each node's server runs a good release, whose text is ``serving.text``."""
    installed.paste("Serve a model")
    try:
        [installed.text] = set(installed.answers().values())
    except AssertionError, ValueError:  # The servers have no model yet, or different ones.
        installed.text = released(installed)
    return installed


def released(p2p):
    """Release new weights, and return their text."""
    text = uuid.uuid4().hex
    has_succeeded, output = p2p.release(text)
    assert has_succeeded, output
    return text


def ids_of(pods):
    return {pod["metadata"]["uid"] for pod in pods.values()}
