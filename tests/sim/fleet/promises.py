"""What the simulation checks. The numbered ones are the invariants of ``docs/safety.md``."""

from __future__ import annotations

from enum import Enum


class Promise(Enum):
    HAS = "1: a job gets what its host has"
    FETCHABLE = "2: a counted copy can be fetched"
    ENDS = "3: an assignment ends as had or as failed"
    CONVERGES = "4: the fleet converges"
    HEALS = "5: damage costs pieces, and is mended"
    KEEPS = "6: reading needs no write, and a failed write loses nothing"
    COLLECTS = "7: gc frees all that may go, and the commands resolve tags as listed"
    LAST_COPY = "the last copy stays"
    SUCCESSOR = "a holder lets go only after its successor has it"
    FREES = "eviction frees space"
    STAGED = "push 1: a staged version is not seen, and counts for no retention"
    WHOLE = "push 2: one entry publishes a version that has its copies, with all its tags"
    ENDS_CLEAN = "push 3: a lease after a failure, nothing alarms, retries or reserves room"
    RESUMES = "push 4: a repeat resumes"
    ORDER = "push 5: no push takes a tag or the name from one that began later"
    BEFOREHAND = "push 6: what can be known is refused before anything is staged"
    TRUE = "push 7: a push says what happened, and advises only what can help"
    PACED = "version 5: at most N hosts switch at a time"
    HALTS = "version 5: no switch begins after a halt"
    WAITS = "version 5: a host that waits keeps its link"
    RUNS = "switch 1: the command runs at least once for each switch, and never twice at a time"
    SERVES = "switch 2: a host has a version only while its server runs it"
    RETURNS = "switch 3: a failed host returns to its previous version, and stays there"
    BLAMES = "switch 4: only a command's failure counts against a version"
    FINISHES = "switch 5: every rollout ends"
    LIMIT = "rollout 1: releases take at most N servers out of service"
    SILENCE = "rollout 2: silence is failure, and only in a turn"
    SICK = "rollout 3: a sick host does not condemn a good version"
    ANSWER = "rollout 4: a host has one answer"
    STAYS = "rollout 5: what runs is not taken away"
    BACK = "rollout 6: the way back always works"
    PREHEAT = "rollout 7: a preheat only fetches"
    PROGRESS = "every host makes progress, and never to a version that was given up"
    KNOWN = "the trackers know what each host runs"
    SOUND = "replicas agree, and no task fails or spins"


class Broken(BaseException):
    """A promise does not hold. No boundary of the product catches it."""

    def __init__(self, promise, detail):
        super().__init__(f"{promise.value}: {detail}")
        self.promise = promise


def require(holds, promise, detail):
    if not holds:
        raise Broken(promise, detail)
