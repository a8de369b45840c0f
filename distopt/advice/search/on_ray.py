"""Which advised settings are only simulated, and the best ones that Ray runs as they are timed."""

from typing import Any

import numpy as np

from distopt.advice.search.candidates import Candidate
from distopt.advice.search.measure import Measured, count_updates, final_seeds
from distopt.advice.search.simulated_only import explain_simulated_only
from distopt.config import validate
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender


def find_real_setting(found: Measured, method: Contender, setting: Overrides | None, seconds: float) -> dict[str, Any]:
    """Return the columns `ON_RAY` of a method's row, given its advised setting and that one's time to the target."""
    plan = found.plan
    reason = None if setting is None else explain_simulated_only(plan.build(validate(method.config(setting))), {})
    if reason:
        real = [each._replace(exchanges=each.exchanges.adapt_to_ray({})) for each in _list_trained(found, method)]
        retimed = [each.retimed(final_seeds(plan)) for each in real if each.exchanges.timings]
        best = min(retimed, key=lambda each: each.seconds, default=None)
        setting, seconds = (best.setting, best.seconds) if best else (None, np.nan)
    spelled = "" if setting is None else str(plan.question.spell_method(method, setting))
    return {"simulated_only": reason or "", "ray_setting": spelled, "ray_time_s": seconds}


def _list_trained(found: Measured, method: Contender) -> list[Candidate]:
    """Return a method's settings that have reached the target: in the search, or among the finalists."""
    candidates = {each.setting: each for each in found.candidates[method.label]}
    tuned = found.finals.get(method.label)
    for trial in tuned.trials if tuned else ():
        setting = trial.setting.without("cluster")
        if setting not in candidates and (updates := count_updates(trial.scores)) < np.inf:
            candidates[setting] = Candidate.of(method, setting, updates, found.plan.build)
    return list(candidates.values())
