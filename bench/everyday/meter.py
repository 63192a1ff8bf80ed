"""``python meter.py COMMAND...`` runs a command, and prints its CPU time and peak memory as JSON.

A process inherits its parent's peak, so this one stays small. A share is stopped once it serves.
"""

import json
import os
import signal
import subprocess
import sys


def main() -> None:
    with subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as child:
        assert child.stdout is not None
        last, call_s = b"", None
        for line in child.stdout:
            last = (last + line)[-2000:]
            if line.startswith(b"serving"):
                child.send_signal(signal.SIGTERM)
            elif line.startswith(b"call_s "):
                call_s = float(line.split()[1])
        _, status, usage = os.wait4(child.pid, 0)
        child.returncode = os.waitstatus_to_exitcode(status)
    if child.returncode:
        sys.exit(f"status {child.returncode}: {last.decode(errors='replace')}")
    cpu_s = usage.ru_utime + usage.ru_stime if call_s is None else call_s
    print(json.dumps({"cpu_s": cpu_s, "peak_mib": usage.ru_maxrss / 1024}))


if __name__ == "__main__":
    main()
