"""An application whose standard library is patched: ``patched_program.py TOOL WHEN MODE STEP...``.

``WHEN`` says whether the patch comes ``before`` or ``after`` the imports. It starts a cluster of
its own, ``secure`` or ``clear``, and works in the current directory.
"""

import importlib
import sys


def patch(tool):
    if tool == "gevent":
        importlib.import_module("gevent.monkey").patch_all()
    elif tool == "time-machine":
        importlib.import_module("time_machine").travel(1_000_000_000, tick=False).start()
    else:
        day, tick = {"frozen": ("2001-01-15", False), "ticking": ("2099-01-15", True)}[tool]
        importlib.import_module("freezegun").freeze_time(day, tick=tick).start()


def main(tool, when, mode, *steps):
    if when == "before":
        patch(tool)
    from pathlib import Path

    import peer.api
    import peer.fleet.pushing
    from tracker_raft import NoTracker, TrackerClient
    from tracker_raft.testing import ChaosCluster, placeholder

    if when == "after":
        patch(tool)
    data = bytes(range(251)) * 40_000  # more than the buffers of a socket hold
    Path("source").write_bytes(data)

    def watch():
        with TrackerClient(trackers) as client, client.watch("m/") as changes:
            client.publish("m/a", **placeholder("a"))
            assert next(iter(changes)).file.name == "m/a"

    def transfer():
        for pieces in ("clear", "tls") if mode == "secure" else (None,):
            own, name = {"trackers": trackers, "pieces": pieces}, f"w-{pieces}"
            with peer.share("source", name, **own):
                assert peer.fetch(name, **own).path.read_bytes() == data
                with peer.open(name, **own) as file:
                    assert file.read() == data
                for fetched in peer.follow(name, f"followed-{pieces}", **own):
                    assert fetched.path.read_bytes() == data
                    break

    def push():
        pushed = peer.push("source", "pushed", copies=1, trackers=trackers)
        assert cluster.agents.holders(bytes(pushed.record.content))

    def deadline():
        cluster.pause(cluster.nodes[0])
        with TrackerClient(trackers) as client:
            for call in (
                lambda: client.lookup("a", deadline_s=0.1),
                lambda: peer.fetch("a", trackers=trackers, deadline_s=0.1),
            ):
                try:
                    call()
                except NoTracker:
                    continue
                raise AssertionError("a paused tracker has answered")
        cluster.resume(cluster.nodes[0])

    known = {step.__name__: step for step in (watch, transfer, push, deadline)}
    with ChaosCluster.up(1, secure=mode == "secure", agents=int("push" in steps)) as cluster:
        trackers = cluster.endpoints
        for step in steps:
            known[step]()
            print(step, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
