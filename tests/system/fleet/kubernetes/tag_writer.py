"""Runs in a pod. It moves a tag ten times a second until its input ends, and prints a summary.

Each write expects the value of the one before it, so a lost write fails the next one.
"""

import json
import select
import sys
import time

from tracker_raft import P2PError, TrackerClient


def main(name):
    failures, pauses_s = [], []
    with TrackerClient() as client:
        version = expected = 1
        client.tag(name, "moving", version)
        print("writing", flush=True)
        written_s, is_last = time.monotonic(), False
        while not is_last:
            is_last = bool(select.select([sys.stdin], [], [], 0.1)[0])
            version = 2 if version == 1 else 1
            try:
                client.tag(name, "moving", version, expected=expected)
            except P2PError as error:
                failures.append(f"{time.strftime('%X')} {type(error).__name__}: {error}")
                expected = None
            else:
                pauses_s.append((time.monotonic() - written_s, time.strftime("%X")))
                written_s, expected = time.monotonic(), version
    longest = sorted(pauses_s, reverse=True)[:3]
    print(json.dumps({"writes": len(pauses_s), "failures": failures, "longest": longest}))


if __name__ == "__main__":
    main(sys.argv[1])
