"""Sends one upstream request (a *question*) for all callers that need it, with a time limit, and
bridges outages.

The last answer is used when the upstream fails or is slow, and forgotten when it refuses.
"""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from peer.gateways.pull_through.answers import Answers
from peer.gateways.pull_through.blob import Refusal
from peer.origins.files import WAIT_MAX_S
from peer.tasks import Job, Jobs, Scope, interrupted_by, result_of, wait_for
from tracker_raft.errors import P2PError, Unavailable
from tracker_raft.support.bounded import put_newest

PATIENCE_S: Final = 3.0
"""How long a caller normally waits for an upstream that does not answer."""
FIRST_S: Final = 8.0
"""How long a caller waits for an answer that is not cached. There is nothing to serve instead, and
the upstream may only be slow. Clients give up after 10 s."""
SILENT_S: Final = 15.0
"""How long cached answers are served without asking, after the upstream has timed out."""
BRIEF_S: Final = 1.0
"""How long an urgent request waits for an upstream that has timed out recently."""
ASKING_S: Final = 120.0
"""How long an upstream request continues without a caller, so that its answer is cached for the
next one."""
QUESTIONS_MAX: Final = 1024

_log = logging.getLogger(__name__)


class _Question(Job[Any]):
    def __init__(self, ask: Callable[[], Any]) -> None:
        super().__init__()
        self._ask = ask

    def run(self) -> Any:
        with interrupted_by(self.cancel):
            return self._ask()


class Recent:
    """A bounded cache in memory. Each value expires, and belongs to one key and one
    ``Authorization`` header. Any thread may use it."""

    def __init__(self, count_max: int, now_s: Callable[[], float]) -> None:
        self._count_max, self._now_s, self._lock = count_max, now_s, threading.Lock()
        self._values: dict[tuple[str, str], tuple[float, Any]] = {}

    def recall(self, key: str, authorization: str) -> Any:
        until_s, value = self._values.get((key, authorization), (0.0, None))
        return value if self._now_s() < until_s else None

    def keep(self, key: str, authorization: str, value: Any, for_s: float) -> None:
        with self._lock:
            kept = self._now_s() + for_s, value
            put_newest(self._values, (key, authorization), kept, self._count_max)


class Questions:
    """Runs the requests (*questions*) to one upstream. It merges equal ones, and falls back to
    cached answers. Any thread may use it until ``scope`` closes.

    Messages call it ``name`` ("the Hub") or ``endpoint``. ``refusal`` turns the error of a question
    into a :class:`Refusal`, or into :class:`Unavailable` for an outage.
    """

    def __init__(
        self,
        name: str,
        endpoint: str,
        answers: Answers,
        scope: Scope,
        refusal: Callable[[P2PError], P2PError],
    ) -> None:
        self._name, self._endpoint, self._refusal = name, endpoint, refusal
        self._answers, self._scope = answers, scope
        self._questions = Jobs[tuple[str, str], _Question](
            scope, "mirror-ask", limit=QUESTIONS_MAX, what=f"questions to {name}"
        )
        self._silent_until_s = self._limited_until_s = 0.0
        self._answered_s: dict[tuple[str, str], float] = {}
        """The time at which each running paginated request received its latest page."""
        self._is_failing = False

    def answer(
        self,
        key: str,
        authorization: str,
        ask: Callable[[], Any],
        *,
        fresh: bool = False,
        is_urgent: bool = False,
        until_s: float = math.inf,
    ) -> Any:
        """Return the result of ``ask``, or the cached answer if the upstream is down or slow.

        ``ask`` caches its answer under ``key``, and runs once for all concurrent callers. ``fresh``
        rules out the cached answer. ``is_urgent`` says that the caller may have another way, so a
        slow upstream gets no extra time. ``until_s`` is the caller's deadline, on the clock of the
        scope.
        """
        known = None if fresh else self._answers.recall(key, authorization)
        now_s, cancel = self._scope.now_s, self._scope.cancel
        if known is not None and (self.is_silent() or now_s() < self._limited_until_s):
            return known
        if self.is_silent():
            patience_s = BRIEF_S if is_urgent else PATIENCE_S
        else:
            patience_s = FIRST_S if known is None and not is_urgent else PATIENCE_S
        make = partial(_Question, partial(self._ask, key, authorization, ask))
        try:
            with self._questions.joined((key, authorization), make, linger_s=ASKING_S) as question:
                left_s = max(min(patience_s, until_s - now_s()), 0)
                while not wait_for([question.done], cancel, left_s):
                    page_s = self._answered_s.get((key, authorization), -math.inf)
                    left_s = page_s + patience_s - now_s()
                    if left_s <= 0 or known is not None or cancel.is_set():
                        raise self._fell_silent()
                return result_of(question.done, cancel)
        except Unavailable:
            if known is None:
                raise
        return known

    def got_page(self, key: str, authorization: str) -> None:
        """Note that a paginated request has received a page, so that its callers keep waiting."""
        self._answered_s[key, authorization] = self._scope.now_s()

    def _ask(self, key: str, authorization: str, ask: Callable[[], Any]) -> Any:
        try:
            answer = ask()
        except P2PError as error:
            refusal = self._refusal(error)
            if isinstance(refusal, Refusal):
                self._answers.forget(key, authorization)
                if refusal.status != 401:  # that may be just a wrong token
                    self._answers.forget(key)
            else:
                until_s = self._scope.now_s() + min(error.retry_after_s or 0, WAIT_MAX_S)
                self._limited_until_s = max(self._limited_until_s, until_s)
                self._failed(error.message)
            raise refusal from None
        finally:
            self._answered_s.pop((key, authorization), None)
        self._is_failing = False
        return answer

    def is_silent(self) -> bool:
        """Return whether a request to the upstream has timed out within the last ``SILENT_S``."""
        return self._scope.now_s() < self._silent_until_s

    def _fell_silent(self) -> Unavailable:
        if not self.is_silent():
            self._silent_until_s = self._scope.now_s() + SILENT_S
        self._failed("it does not answer in time")
        return Unavailable(f"{self._endpoint} does not answer in time; try again later")

    def _failed(self, why: str) -> None:
        if not self._is_failing and not self._scope.cancel.is_set():
            _log.warning("%s fails, so known answers are served: %s", self._name, why)
        self._is_failing = True
