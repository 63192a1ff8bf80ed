"""The rules of :mod:`peer.transfer.swarm.absences`."""

from peer.transfer.swarm.absences import ABSENCES_MAX, KEPT_S, STEP_MAX_S, Absences

AT = "10.0.0.1:7"


def test_only_waiting_counts():
    absences = Absences()
    assert absences.waited_s("a", AT, 0) is None
    for now_s in (1, 2, 3):
        absences.missed("a", AT, 0, now_s)
        absences.missed("a", AT, 0.5, now_s)
        absences.missed("a", AT, 0, now_s - 0.5)  # its thread has read the clock earlier
    assert absences.waited_s("a", AT, 50) == 3
    absences.missed("a", AT, 50, 50.25)
    assert absences.waited_s("a", AT, 51) == 3.25
    absences.missed("a", AT, 50, 500)
    assert absences.waited_s("a", AT, 500) == 3.25 + STEP_MAX_S


def test_any_answer_ends_it():
    absences = Absences()
    absences.missed("a", AT, 0, 1)
    absences.forget("a", 2)
    absences.missed("a", AT, 0, 3)
    assert absences.waited_s("a", AT, 3) is None
    absences.missed("a", AT, 4, 5)
    absences.missed("a", AT, 0, 6)
    assert absences.waited_s("a", AT, 6) == 1


def test_a_new_address_starts_anew():
    absences = Absences()
    absences.missed("a", AT, 0, 1)
    assert absences.waited_s("a", "10.0.0.2:7", 1) is absences.waited_s("b", AT, 1) is None
    absences.missed("a", "10.0.0.2:7", 2, 2.5)
    assert absences.waited_s("a", "10.0.0.2:7", 3) == 0.5


def test_absences_fade():
    absences = Absences()
    absences.missed("a", AT, 0, 1)
    assert absences.waited_s("a", AT, KEPT_S) == 1
    assert absences.waited_s("a", AT, KEPT_S + 1) is None
    absences.missed("a", AT, KEPT_S + 1, KEPT_S + 1.5)
    assert absences.waited_s("a", AT, KEPT_S + 2) == 0.5


def test_bounded():
    absences = Absences()
    for number in range(ABSENCES_MAX + 10):
        absences.missed(str(number), AT, 0, 1)
        absences.missed("0", AT, 0, 1)
        absences.forget(f"other{number}", 1)
    assert len(absences) == ABSENCES_MAX
    assert (absences.waited_s("0", AT, 1), absences.waited_s("1", AT, 1)) == (1, None)
