"""Makes Python lack what macOS lacks, as ``sitecustomize``. It does not imitate kqueue or APFS."""

import ctypes
import errno
import os
import resource
import select
import selectors
import socket
import sys
import time

import psutil

ABSENT = {
    os: "O_PATH O_TMPFILE RWF_NOWAIT copy_file_range eventfd fdatasync getxattr listxattr "
    "pidfd_open pipe2 posix_fadvise posix_fallocate sched_getaffinity setxattr waitid",
    socket: "AF_NETLINK MSG_MORE SO_PEERCRED TCP_CONGESTION TCP_KEEPIDLE TCP_QUICKACK",
    select: "epoll",
    time: "CLOCK_BOOTTIME",
    psutil.Process: "io_counters",
}
C_FUNCTIONS = "fallocate64", "inotify_init1", "prctl", "renameat2", "sync_file_range", "syncfs"
real_function, real_accept = ctypes.CDLL.__getattr__, socket.socket.accept
real_shutdown = socket.socket.shutdown


def c_function(library, name):
    if name in C_FUNCTIONS:
        raise AttributeError(name)
    return real_function(library, name)


def shutdown(endpoint, how):
    endpoint.getpeername()  # raises ENOTCONN for a listener
    real_shutdown(endpoint, how)


def accept(listener):
    connection, address = real_accept(listener)
    if listener.gettimeout() == 0:
        os.set_blocking(connection.fileno(), False)
    return connection, address


def hide(event, arguments):
    """Hide abstract sockets, /proc and /sys. psutil keeps them, because it has other ways there."""
    if event in ("socket.bind", "socket.connect") and arguments[1][:1] in ("\0", b"\0"):
        raise FileNotFoundError(errno.ENOENT, "No such file or directory")
    is_read = event in ("open", "os.listdir", "os.scandir")
    is_hidden = is_read and str(arguments[0]).split("/")[:2] in (["", "proc"], ["", "sys"])
    if is_hidden and not sys._getframe(1).f_globals["__name__"].startswith("psutil"):
        raise FileNotFoundError(errno.ENOENT, "No such file or directory", str(arguments[0]))


if __name__ == "sitecustomize":
    for owner, names in ABSENT.items():
        for name in filter(vars(owner).__contains__, names.split()):
            delattr(owner, name)
    for module in ("shutil", "tempfile"):  # they look for such calls when they are imported
        sys.modules.pop(module, None)
    selectors.DefaultSelector, ctypes.CDLL.__getattr__ = selectors.PollSelector, c_function
    socket.socket.shutdown, socket.socket.accept = shutdown, accept
    os.process_cpu_count = os.cpu_count
    os.sync = lambda: None  # it would wait for the files of all other tests
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    sys.addaudithook(hide)
