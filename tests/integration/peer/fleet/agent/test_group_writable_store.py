"""A store on a volume that the kubelet has made writable for its ``fsGroup``."""

import pytest
from fleet.agent_world import running_agent, socket_directory
from gateways.adapters import site_in

import peer


@pytest.mark.full
def test_a_restarted_agent_makes_its_files_read_only_again(tmp_path, monkeypatch):
    with site_in(tmp_path, monkeypatch) as site:
        site.publish("m", {"weights": b"one"})
        with (
            socket_directory() as sockets,
            running_agent(tmp_path / "store", site.trackers, sockets / "s"),
        ):
            peer.path("m", agent=str(sockets / "s"))
        for one in (tmp_path / "store", *(tmp_path / "store").rglob("*")):
            one.chmod(one.stat().st_mode | (0o2770 if one.is_dir() else 0o660))
        site.start_agent()
        linked = peer.fetch("m", tmp_path / "job", link=True, agent=site.socket).path
        for top in (linked, site.keep("m")):
            assert not (top / "weights").stat().st_mode & 0o222
