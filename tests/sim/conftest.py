"""A seed replays a simulation, so its files need not outlast a failure."""

from in_memory import tmp_path  # noqa: F401 a fixture
