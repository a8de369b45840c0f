"""The workloads of a study or a command line, and who is tuned on each of them."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from distopt import plugins
from distopt.analysis.labels import Label
from distopt.analysis.names import short_names
from distopt.config import contents, request
from distopt.errors import ConfigError, DistoptError
from distopt.launchers.interface import is_virtual
from distopt.schema import is_searchable
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.schema.spelling import quoted
from distopt.search.points import Point, list_points, split_keys
from distopt.search.study.curves import join_points
from distopt.search.study.file import Asked
from distopt.search.tuning.contenders import WINDOW, Contender, build_contenders, name_function
from distopt.search.tuning.protocol import reference_of
from distopt.search.tuning.settings import SHARE, Settings, read_settings
from distopt.search.tuning.workload import Entrants, Workload, build_workload, enter_methods
from distopt.training.plan.loading import reusing

SEEDS = 1000  # of a workload, apart from those of others, so that runs on different workloads are independent


class Study(NamedTuple):
    """Workloads on which the same optimizers are tuned and compared. Each may list values, and is then a curve."""

    asked: Asked
    folder: str | None = None  # the user's own configuration files

    @property
    def output(self) -> Path:
        """The folder of runs and results."""
        return self.asked.output

    @property
    def methods(self) -> dict[str, Overrides]:
        """The overrides of each optimizer, by its entry."""
        return {entry: request.parse_request(f"optimizer={entry}") for entry in self.asked.optimizers}

    @property
    def labels(self) -> dict[str, Label]:
        """What tables call each optimizer."""
        long_labels = [
            name_function(Label.from_overrides(method, entry), method, self.folder)
            for entry, method in self.methods.items()
        ]
        return dict(zip(self.asked.optimizers, short_names(long_labels), strict=True))

    def read_workload(self, name: str) -> tuple[Settings, Overrides]:
        """Return the settings of a workload's searches, and the overrides of its runs."""
        _, overrides = split_keys(self.asked.workloads[name])
        return read_settings(overrides, self.folder, target=SHARE if self.asked.is_file else None)

    def settings(self, name: str) -> Settings:
        """Return what decides the number of runs on a workload."""
        return self.read_workload(name)[0]

    def list_points(self, name: str) -> list[Point]:
        """Return the points of a workload, each with the name of its folder; raises ConfigError."""
        keys, _ = split_keys(self.asked.workloads[name])
        points = list_points(keys, self.read_workload(name)[1], self.folder)
        return [point._replace(name="_".join(filter(None, [name, point.name]))) for point in points]

    def count_contenders(self, name: str) -> int:
        """Return how many contenders a workload has if all optimizers suit it."""
        _, shared = self.read_workload(name)
        sweeps = [request.select_sweeps(shared.merge(method)) for method in self.methods.values()]
        choices = [request.divide_request(request.normalize_request(each, self.folder)).choices for each in sweeps]
        return sum(len(request.expand_choices(each, self.folder)) for each in choices)

    def check_settings_are_used(self, name: str) -> None:
        """Raise ConfigError if a workload has a setting of a method, and no optimizer has it."""
        methods = list(self.methods.values())
        if methods and (unused := request.find_unused(self.read_workload(name)[1], methods, self.folder)):
            place = f"workloads.{name}: " if name else ""
            raise ConfigError(f"{place}{unused}: none of the optimizers has this setting")

    @plugins.frozen()
    @reusing(contents)
    def build_curve(self, name: str) -> list[Workload]:
        """Return a workload for each of its points, in the order in which they are tuned; raises ConfigError."""
        self.check_settings_are_used(name)
        return join_points([self._build_point(name, point) for point in self.list_points(name)])

    def workload(self, name: str, optimizers: Sequence[str] | None = None) -> Workload:
        """Return the first point of a workload, with those of the optimizers that suit it; None: of all.

        Raises:
            ConfigError: settings that are not valid, or none suits it.
        """
        return self._build_point(name, self.list_points(name)[0], optimizers)

    def _build_point(self, name: str, point: Point, optimizers: Sequence[str] | None = None) -> Workload:
        seed = {"seed": SEEDS * (crc32(name.encode()) % SEEDS)} if name else {}
        output = {"output": quoted(str(self.output / point.name))} if point.name else {}
        entrants = self._enter_methods(Overrides(seed).merge(point.request, output), point, optimizers)
        values = Overrides(point.values)
        if values.select("cluster") and not all(is_virtual(each.config()) for each in entrants.contenders):
            raise ConfigError(f"{values.select('cluster')}: only simulation uses a cluster model; set launcher=sim")
        described = point.request.without("seed", "output") if name else values
        try:
            workload = build_workload(entrants, self.settings(name), point.name, described)
        except DistoptError as error:
            if not name:
                raise
            raise ConfigError(f"workloads.{name}: {str(error).splitlines()[0]}") from None
        if "cluster" in values:  # a file that inherits from a preset has that one's name
            workload = workload._replace(shared={**workload.shared, "cluster.name": point.request["cluster"]})
        settings = workload.settings
        if name and settings.reference:
            settings = settings._replace(reference=reference_of(workload.contenders, settings))
        return workload._replace(settings=settings, listed=point.values)

    def _enter_methods(self, shared: Overrides, point: Point, optimizers: Sequence[str] | None) -> Entrants:
        """Return the contenders at a point. On a command line they enter as one, so that none is left out."""
        methods, labels = self.methods, self.labels
        if methods:
            entrants = enter_methods(shared, {entry: methods[entry] for entry in optimizers or methods}, self.folder)
        else:
            entrants = Entrants({"": build_contenders(shared, self.folder)})
        has_local_steps = not all(contender.is_data_parallel for contender in entrants.contenders)
        accepted = {}
        for entry, group in entrants.accepted.items():
            keeps_batch = has_local_steps and WINDOW not in methods.get(entry, NO_OVERRIDES)
            accepted[entry] = [_place_contender(contender, point, keeps_batch=keeps_batch) for contender in group]
            if entry and len(group) == 1:
                accepted[entry] = [accepted[entry][0]._replace(label=labels[entry])]
        entrants = entrants._replace(accepted=accepted)
        if self.asked.is_file:
            return entrants
        if entrants.unfit:
            raise ConfigError([f"optimizer={entry}: {why}" for entry, why in entrants.unfit.items()])
        return Entrants({"": entrants.contenders})


def _place_contender(contender: Contender, point: Point, *, keeps_batch: bool) -> Contender:
    """Return a contender at a point. A data-parallel baseline takes no part in a curve over the window of others."""
    if keeps_batch and WINDOW in point.values and contender.is_data_parallel:
        contender = contender.fix_window(1)
    return contender._replace(pinned=tuple(filter(is_searchable, point.values)))


def plan(asked: Asked, folder: str | None = None) -> Study:
    """Return the study, after a look at every optimizer and at every workload, but not at all pairs of them.

    Args:
        asked: the study in words.
        folder: the user's own configuration files.

    Raises:
        ConfigError: settings that are not valid, an optimizer that suits no workload, or a workload for none.
    """
    study = Study(asked, folder)
    for name in asked.workloads:
        study.check_settings_are_used(name)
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
