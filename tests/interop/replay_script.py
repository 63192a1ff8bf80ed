"""A program for every release: applies logs, and prints the state hash after each entry."""

import json
import sys
from pathlib import Path

from tracker_raft.config import MachineLimits
from tracker_raft.machine.tracker_machine import TrackerMachine

found = {}
for name, (limits, entries) in json.loads(Path(sys.argv[1]).read_text()).items():
    known = {key: one for key, one in limits.items() if hasattr(MachineLimits(), key)}
    machine, found[name] = TrackerMachine(MachineLimits(**known)), []
    for index, entry in entries:
        machine.apply(index, bytes.fromhex(entry))
        found[name].append(machine.state_hash)
print(json.dumps(found))
