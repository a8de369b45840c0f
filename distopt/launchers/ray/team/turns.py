"""The order in which the actors of a team start programs. With different orders their collectives would deadlock.

Training and evaluation have a thread each, and the leader decides whose turn it is. It tells the followers, where one
thread lets training go on or carries out the evaluation.
"""

import os
import threading
import traceback
from collections.abc import Callable
from typing import Any


class LeadingTurns:
    """The lock that a leader's training holds while it starts a program.

    Args:
        announce: tells every follower that it is training's turn.
    """

    def __init__(self, announce: Callable[[], None]) -> None:
        self._announce = announce
        self.lock = threading.Lock()  # an evaluation holds it, and sends its own announcement

    def __enter__(self) -> None:
        self.lock.acquire()
        self._announce()

    def __exit__(self, *_: object) -> None:
        self.lock.release()


class FollowingTurns:
    """The lock that a follower's training holds while it starts a program.

    Args:
        receive: waits for the leader's next announcement: None for training's turn, else what to evaluate.
        evaluate: takes part in an evaluation.
    """

    def __init__(self, receive: Callable[[], Any], evaluate: Callable[[Any], None]) -> None:
        self._granted, self._returned = threading.Semaphore(0), threading.Semaphore(0)
        threading.Thread(target=self._follow, args=(receive, evaluate), daemon=True, name="turns").start()

    def __enter__(self) -> None:
        self._granted.acquire()

    def __exit__(self, *_: object) -> None:
        self._returned.release()

    def _follow(self, receive: Callable[[], Any], evaluate: Callable[[Any], None]) -> None:
        try:
            while True:
                if (evaluation := receive()) is not None:
                    evaluate(evaluation)
                else:
                    self._granted.release()
                    self._returned.acquire()
        except Exception:  # nobody waits for this thread, and only the end of the process frees the others' collectives
            traceback.print_exc()
            os._exit(1)
