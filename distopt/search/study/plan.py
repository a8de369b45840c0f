"""The workloads of a study, and who is tuned on each of them."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from distopt.analysis.labels import Label
from distopt.analysis.names import short_names
from distopt.config import request
from distopt.errors import ConfigError, DistoptError
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import quoted
from distopt.search.study.file import Asked
from distopt.search.tuning.contenders import name_function
from distopt.search.tuning.protocol import reference_of
from distopt.search.tuning.settings import SHARE, Settings, read_settings
from distopt.search.tuning.workload import Workload, build_workload, enter_methods

SEEDS = 1000  # of a workload, apart from those of others, so that runs on different workloads are independent


class Study(NamedTuple):
    """Workloads on which the same optimizers are tuned and compared; each is planned when its turn comes."""

    asked: Asked
    folder: str | None = None  # the user's own configuration files

    @property
    def output(self) -> Path:
        """The folder of runs and results."""
        return self.asked.output

    @property
    def methods(self) -> dict[str, Overrides]:
        """The overrides of each optimizer, by its entry in the file."""
        return {entry: request.parse_request(f"optimizer={entry}") for entry in self.asked.optimizers}

    @property
    def labels(self) -> dict[str, Label]:
        """What tables call each optimizer."""
        long_labels = [
            name_function(Label.from_overrides(method, entry), method, self.folder)
            for entry, method in self.methods.items()
        ]
        return dict(zip(self.asked.optimizers, short_names(long_labels), strict=True))

    def settings(self, name: str) -> Settings:
        """Return what decides the number of runs on a workload."""
        return read_settings(self.asked.workloads[name], self.folder)[0]

    def count_contenders(self, name: str) -> int:
        """Return how many contenders a workload has if all optimizers suit it."""
        _, shared = read_settings(self.asked.workloads[name], self.folder)
        sweeps = [request.select_sweeps(shared.merge(method)) for method in self.methods.values()]
        choices = [request.divide_request(request.normalize_request(each, self.folder)).choices for each in sweeps]
        return sum(len(request.expand_choices(each, self.folder)) for each in choices)

    def workload(self, name: str, optimizers: Sequence[str] | None = None) -> Workload:
        """Return a workload with those of the optimizers that suit it; None: of all.

        Raises:
            ConfigError: settings that are not valid, or none suits it.
        """
        first_seed, asked = SEEDS * (crc32(name.encode()) % SEEDS), self.asked.workloads[name]
        overrides = Overrides({"seed": first_seed}).merge(asked, {"output": quoted(str(self.output / name))})
        settings, shared = read_settings(overrides, self.folder)
        methods, labels = self.methods, self.labels
        entrants = enter_methods(shared, {entry: methods[entry] for entry in optimizers or methods}, self.folder)
        accepted = {
            entry: [group[0]._replace(label=labels[entry])] if len(group) == 1 else group
            for entry, group in entrants.accepted.items()
        }
        entrants = entrants._replace(accepted=accepted)
        try:
            workload = build_workload(entrants, settings, name, shared.without("seed", "output"))
        except DistoptError as error:
            raise ConfigError(f"workloads.{name}: {str(error).splitlines()[0]}") from None
        settings, metric = workload.settings, workload.goal.metric
        if settings.reference:
            settings = settings._replace(reference=reference_of(workload.contenders, settings))
        if "target" not in asked:
            if metric.vanishes:
                raise ConfigError(f"workloads.{name}: {metric.name} goes to 0, which has no shares; give a target")
            settings = settings._replace(target=SHARE)
        return workload._replace(settings=settings)


def plan(asked: Asked, folder: str | None = None) -> Study:
    """Return the study, after a look at every optimizer and at every workload, but not at all pairs of them.

    Args:
        asked: the study in words.
        folder: the user's own configuration files.

    Raises:
        ConfigError: settings that are not valid, an optimizer that suits no workload, or a workload for none.
    """
    study = Study(asked, folder)
    for name, overrides in asked.workloads.items():
        if unused := request.find_unused(read_settings(overrides, folder)[1], list(study.methods.values()), folder):
            raise ConfigError(f"workloads.{name}: {unused}: none of the optimizers has this setting")
    fit: list[str] = []
    left = dict.fromkeys(asked.optimizers, "")  # those that suited no workload so far, with the reason
    for name in asked.workloads:
        reference = study.settings(name).reference
        # a workload is checked with one that is known to run
        known = [each for each in fit if reference in (each, study.labels[each])] or fit[:1]
        try:
            found = study.workload(name, [*known, *left])
        except ConfigError:  # then it has to be one of the others
            found = study.workload(name)
        fit += [optimizer for optimizer in left if optimizer not in found.unfit]
        left = {optimizer: why or found.unfit[optimizer] for optimizer, why in left.items() if optimizer in found.unfit}
    for optimizer, why in left.items():
        raise ConfigError(f"optimizers: {optimizer} suits no workload: {why}")
    return study
