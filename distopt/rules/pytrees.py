"""The pytrees of arrays that rules pass to each other."""

from typing import Any

Params = Any
State = Any
Message = Any
Reply = Any
