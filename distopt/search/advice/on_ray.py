"""Which advised settings are only simulated, and the best ones that Ray runs as they are timed."""

from typing import Any

import numpy as np
import pandas as pd

from distopt.config import validate
from distopt.schema.overrides import Overrides
from distopt.search.advice.candidates import Candidate
from distopt.search.advice.measure import Measured, count_updates, final_seeds
from distopt.search.tuning.contenders import Contender
from distopt.training.checks.real_cluster import explain_simulated_only

#: of a row: why its setting is only simulated, or nothing; the method's best setting on Ray; how good that one is
COLUMNS = ("simulated_only", "ray_setting", "ray_utilisation", "ray_time_s")


def find_real_setting(found: Measured, method: Contender, setting: Overrides | None, seconds: float) -> dict[str, Any]:
    """Return the `COLUMNS` of a method's row, given its advised setting and that one's time to the target."""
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


def describe_simulated(table: pd.DataFrame) -> list[str]:
    """Return sentences on the settings that are only simulated, each followed by the indented setting that runs."""
    rows = table.to_dict("records")
    lines = []
    for row in (row for row in rows if row["simulated_only"]):
        marked = f"The setting of {row['optimizer']} is only simulated ({row['simulated_only']})."
        if not row["ray_setting"]:
            lines.append(f"{marked} None of its settings runs on Ray.")
            continue
        if "ray_time_s" in row:
            merit = f"re-timed at {row['ray_time_s']:.3g} s"
        else:
            merit = f"with a utilisation of {row['ray_utilisation']:.0%} at that window"
        lines += [f"{marked} Its best on Ray, {merit}:", f"  {row['ray_setting']}"]
    timed = [row for row in rows if row.get("ray_time_s", np.inf) < np.inf]
    if lines and timed:
        fastest = min(timed, key=lambda row: row["ray_time_s"])
        lines.append(f"Of the settings that run on Ray, that of {fastest['optimizer']} is the fastest.")
    return lines
