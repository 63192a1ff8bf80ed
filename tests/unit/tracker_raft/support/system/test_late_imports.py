"""Imports inside functions, beside other threads and without descriptors."""

import errno
import pickle
import threading

import pytest

from tracker_raft.errors import LocalError
from tracker_raft.support.system.late_imports import LATE_IMPORT, _LateImports

LIMIT_S = 60


def test_two_late_imports_do_not_wait_for_each_other():
    """Broken: a deadlock, if one of them holds the lock of a module that the other needs."""
    entered = threading.Event()

    def other():
        with LATE_IMPORT:
            entered.set()

    with LATE_IMPORT:
        (thread := threading.Thread(target=other)).start()
        assert entered.wait(LIMIT_S)
    thread.join()


def test_a_file_that_cannot_be_opened_gives_an_error_of_this_project():
    with pytest.raises(LocalError) as raised, LATE_IMPORT:
        raise OSError(errno.EMFILE, "Too many open files", "store.py")
    assert isinstance(raised.value, OSError)
    assert raised.value.errno == errno.EMFILE
    assert "cannot load a part of this library" in str(raised.value)
    assert str(pickle.loads(pickle.dumps(raised.value))) == str(raised.value)  # noqa: S301


@pytest.mark.parametrize(
    "statement", ["import peer.removed", "from tracker_raft.errors import OfAnotherRelease"]
)
def test_files_that_have_changed_under_a_program_give_an_error_of_this_project(statement):
    with pytest.raises(LocalError, match="restart the program"), LATE_IMPORT:
        exec(statement)


def test_an_extra_that_is_not_installed_stays_an_import_error():
    with pytest.raises(ModuleNotFoundError), LATE_IMPORT:
        __import__("an_extra_that_is_not_installed")


def test_a_server_may_call_only_the_hook_of_the_child():
    imports = _LateImports()
    with imports:
        imports.after_fork_in_child()
    imports.before_fork()
    imports.after_fork_in_parent()
    assert imports._threads == []
