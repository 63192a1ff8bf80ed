"""What the harness knows about the end of an instance."""

import os
import subprocess
import sys
import threading

from waiting import LIMIT_S, wait_until

from tracker_raft.testing.service.processes import InstanceProcesses


def test_an_instance_that_is_gone_has_a_status_before_its_watcher_has_noted_it(
    tmp_path, monkeypatch
):
    asked = threading.Event()
    note_status, wait = subprocess.Popen._handle_exitstatus, subprocess.Popen.wait

    def late(child, status):
        asked.wait(LIMIT_S)
        note_status(child, status)

    def waiting(child):
        if threading.current_thread() is threading.main_thread():
            asked.set()
        return wait(child)

    monkeypatch.setattr(subprocess.Popen, "_handle_exitstatus", late)
    monkeypatch.setattr(subprocess.Popen, "wait", waiting)
    processes = InstanceProcesses(tmp_path, note=lambda line: None)
    processes.directory("n1").mkdir()
    processes.run("n1", [sys.executable, "-c", "exit(3)"], dict(os.environ))
    wait_until(lambda: processes.find("n1") is None, "n1 has ended")
    assert processes.exit_status("n1") == 3
