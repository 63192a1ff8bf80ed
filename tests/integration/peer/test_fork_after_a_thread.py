"""A fork comes while the C library still cleans up after a thread that Python has joined."""

from processes import python

PROGRAM = """
import ctypes, os, socket, threading
from tracker_raft.support.system import forks
forks._ENDING_WAIT_S = 60
libc, key = ctypes.CDLL(None), ctypes.c_uint()
libc.pthread_key_create(ctypes.byref(key), libc.usleep)  # a slow clean-up, in place of OpenSSL's
def work():
    forks.new_socket(socket.AF_INET).close()
    libc.pthread_setspecific(key, ctypes.c_void_p(200_000))
(thread := threading.Thread(target=work)).start()
thread.join()
if not os.fork():
    os._exit(0)
print(os.path.exists(f"/proc/self/task/{thread.native_id}"))
os.wait()
"""


def test_a_fork_waits_until_an_ended_thread_is_gone(tmp_path):
    assert python("-c", PROGRAM, cwd=tmp_path).split() == ["False"]
