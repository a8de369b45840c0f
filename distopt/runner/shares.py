"""The seconds of runs that train together: each gets its share when it ends."""

from distopt.records import Watch

COMMON_PHASES = ("startup", "compile")  # these also serve the runs that have not begun


class TimeShares:
    """Divides the seconds of a watch that no run has got yet among the runs that have spent them."""

    def __init__(self, watch: Watch, runs: int) -> None:
        self._watch = watch
        self._unfinished = set(range(runs))
        self._begun: set[int] = set()
        self._given = dict.fromkeys(watch.seconds, 0.0)

    def note_begun(self, run: int) -> None:
        """Note that a run trains."""
        self._begun.add(run)

    def measure_share(self, run: int) -> dict[str, float]:
        """Return the seconds of each phase that an unfinished run would get now."""
        training = (self._begun & self._unfinished) | {run}
        shares = {}
        for phase, seconds in self._watch.spent().items():
            spenders = self._unfinished | {run} if phase in COMMON_PHASES else training
            shares[phase] = (seconds - self._given[phase]) / len(spenders)
        return shares

    def take_share(self, run: int) -> dict[str, float]:
        """Return the seconds of a run that has ended."""
        shares = self.measure_share(run)
        self._unfinished.discard(run)
        self._given = {phase: seconds + shares[phase] for phase, seconds in self._given.items()}
        return shares
