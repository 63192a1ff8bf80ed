"""What the simulation checks. The capitalized names are promises of ``docs/fleet/safety.md``."""

from __future__ import annotations

from enum import Enum


class Promise(Enum):
    HAS = "Durable reports: a job gets what its host has"
    FETCHABLE = "Fetchable copies: a counted copy can be fetched"
    ENDS = "Assignments end: an assignment ends as had or as failed"
    CONVERGES = "Convergence: the fleet converges"
    HEALS = "Small repairs: damage costs pieces, and is mended"
    KEEPS = "Readable stores: reading needs no write, and a failed write loses nothing"
    COLLECTS = "Complete collection: gc frees all that may go, and tags resolve as listed"
    LAST_COPY = "the last copy stays"
    SUCCESSOR = "a holder lets go only after its successor has it"
    FREES = "eviction frees space"
    STAGED = "Invisible staging: a staged version is not seen, and counts for no retention"
    WHOLE = "Atomic publication: one entry publishes a version with its copies and tags"
    ENDS_CLEAN = "Clean failure: a lease after a failure, nothing alarms, retries or reserves room"
    RESUMES = "Resumable pushes: a repeat resumes"
    ORDER = "Ordered pushes: no push takes a tag or the name from one that began later"
    BEFOREHAND = "Early refusal: what can be known is refused before anything is staged"
    TRUE = "Truthful pushes: a push says what happened, and advises only what can help"
    PACED = "at most N hosts switch at a time"
    HALTS = "no switch begins after a halt"
    WAITS = "a host that waits keeps its link"
    RUNS = "At least once: the command runs for each switch, and never twice at a time"
    SERVES = "Success first: a host has a version only while its server runs it"
    RETURNS = "Automatic return: a failed host returns to its previous version, and stays there"
    BLAMES = "Fair blame: only a command's failure counts against a version"
    FINISHES = "Rollouts end: every rollout ends"
    LIMIT = "Bounded outage: releases take at most N servers out of service"
    SILENCE = "Silence is failure: silence is failure, and only in a turn"
    SICK = "Good stays good: a sick host does not condemn a good version"
    ANSWER = "One answer: a host has one answer"
    STAYS = "Running versions stay: what runs is not taken away"
    BACK = "Hosts can return: the way back always works"
    PREHEAT = "Preheats only fetch: a preheat only fetches"
    PROGRESS = "Progress: every host advances, and never to a version that was given up"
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
