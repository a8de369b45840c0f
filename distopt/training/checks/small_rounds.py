"""The warning for an update that has too few commits for its robust fold, which only the run itself shows."""

from collections.abc import Iterable

from distopt import plugins
from distopt.optimizers.robust import folds
from distopt.records import Row
from distopt.training.plan.experiment import Experiment


class SmallRounds:
    """Reads a run's commits in order, and warns of the first update in which absences leave the fold no majority."""

    def __init__(self, experiment: Experiment) -> None:
        recipe = experiment.spec.recipe
        self._is_watching = recipe.is_robust
        self._name = plugins.short(recipe.fold.name)
        self._least = folds.build(recipe.fold).least if recipe.is_robust else 0
        self._full_size = experiment.budget.synchrony.quorums(experiment.workers)[0]
        self._folded: list[Row] = []  # of the latest update

    def read_commits(self, rows: Iterable[Row]) -> list[str]:
        """Take the next commits, and return a warning about an update before the last of them, if one is due."""
        warnings: list[str] = []
        for row in rows if self._is_watching else ():
            if not row["accepted"] or row.get("refused"):
                continue
            if self._folded and self._folded[0]["update"] != row["update"]:
                warnings += self.close_update()
            self._folded.append(row)
        return warnings

    def close_update(self) -> list[str]:
        """Return the warning about the latest update, which has all its commits, if one is due."""
        folded = self._folded
        self._folded = []
        if not self._is_watching or not 0 < len(folded) < self._full_size:
            return []
        attackers = round(sum(row.get("attacker", 0) for row in folded))
        if len(folded) < self._least:
            problem = f"and it needs {self._least} to leave a majority"
        elif 2 * attackers >= len(folded):
            problem = f"of which attackers send {attackers}, so that the honest ones are no majority"
        else:
            return []
        self._is_watching = False
        return [
            f"fold={self._name} does not protect small rounds: update {folded[0]['update']} has {len(folded)} of "
            f"{self._full_size} commits, {problem}; add workers, or let rounds wait for absent ones"
        ]
