"""The third stage of `build`: probes the ways to call a user's module, and adapts it to the best one that works."""

import math
import sys
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import cache, partial
from pkgutil import resolve_name
from typing import Any, NamedTuple

import numpy as np

from distopt import plugins
from distopt.adapters import binding, layouts
from distopt.adapters.frameworks import PYTORCH, CallConvention, Framework, ModelRequest, ModuleSetup, Probe
from distopt.adapters.labelling import Labelling, choose_labelling
from distopt.adapters.losses import NoLossError, UnbuiltError
from distopt.errors import listed
from distopt.models.arguments import UNAMBIGUOUS, Builder
from distopt.models.containers import Containers, Progress, choose_containers
from distopt.models.conventions import describe_call, list_conventions
from distopt.models.foreign import NEEDS_PYTORCH, UserModule, guard_model_code
from distopt.plugins.process_group import ProcessGroupError, explaining_process_group
from distopt.system import randomness
from distopt.system.files.untrusted import reason
from distopt.system.late_changes import COUNTERS, CounterRead
from distopt.system.torch_version import describe_outdated_torch
from distopt.tasks import Task
from distopt.tasks.backend import PortableModel


class ProbeFailure(NamedTuple):
    """Why a convention does not work. It holds no exception, whose frames would keep a module alive."""

    convention: CallConvention
    builder: Builder
    error_type: type[Exception]
    message: str
    ends_setup: bool  # no other form of the batch can help
    is_final: bool  # another setup would train what the user did not mean


class ProbeResult(NamedTuple):
    """An adapted module, and how it was found."""

    model: Task | PortableModel
    convention: CallConvention
    builder: Builder
    failures: list[ProbeFailure]
    is_labelled: bool


def adapt_module(name: str, module: UserModule, request: ModelRequest) -> Task | PortableModel:
    """Return the task of a JAX module, or the conversion of PyTorch's; raises ConfigError."""
    with guard_model_code(name):
        if module.framework != PYTORCH and request.is_collated:
            raise ValueError(NEEDS_PYTORCH)
        if module.framework == PYTORCH and (problem := describe_outdated_torch()):
            raise ValueError(f"it {problem}")
        if module.framework == PYTORCH and request.adapter.execution != "eager" and not request.is_collated:
            print(f"converting {module.module_type.__name__} with torch.export", file=sys.stderr, flush=True)
        try:
            return _search_conventions(module, request)
        except CounterRead:
            adapter = request.adapter._replace(late_changes=(*request.adapter.late_changes, COUNTERS))
            return _search_conventions(module, request._replace(adapter=adapter))


def _search_conventions(module: UserModule, request: ModelRequest) -> Task | PortableModel:
    module = module._replace(containers=_choose_containers(module, request))
    framework: Framework = resolve_name(module.framework)(request)
    conventions = list_conventions(module, framework)
    if not conventions:
        raise ValueError("it can no longer be called as in the stored run; bring back that run's code")
    result = probe_conventions(framework, module, conventions)
    call = describe_call(result.convention)._replace(sizes=result.builder.sized)
    model = result.model.with_call(call._replace(loss="labels") if result.is_labelled else call)
    return model.noting(*_list_warnings(result, module, request), **_describe_convention(result))


def _choose_containers(module: UserModule, request: ModelRequest) -> Containers:
    """Return the types in which a module gets its lists and mappings."""
    try:
        given_types = module.bind_arguments(ModuleSetup(())).given_types
    except Exception:  # a configuration class may refuse its defaults, or a container; any other error recurs
        given_types = frozenset(map(type, module.settings.values()))
    try_out = partial(_try_containers, module, request)
    return choose_containers(try_out, given_types, prefers_plain=request.adapter.keep_defaults)


def _try_containers(module: UserModule, request: ModelRequest, containers: Containers) -> Progress:
    """Return how far a module comes with some containers, in the best of its conventions."""
    module, progress = module._replace(containers=containers), Progress.UNBUILT
    framework: Framework = resolve_name(module.framework)(request)

    def construct(builder: Builder, random: Any) -> Any:
        nonlocal progress
        made = builder.build(random)
        progress = Progress.BUILT
        return made

    for convention in list_conventions(module, framework):
        with suppress(Exception):  # code of others may fail in any way
            builder = module.bind_arguments(convention.setup)
            watched = builder._replace(build=partial(construct, builder))
            _probe_convention(framework, module, watched, convention)
            return Progress.WORKS
    return progress


def probe_conventions(framework: Framework, module: UserModule, conventions: Sequence[CallConvention]) -> ProbeResult:
    """Probe the best convention that is left, until that is one which has worked; then adapt the module to it.

    Raises:
        ValueError: the most telling error, if none works.
    """
    setups = [*dict.fromkeys(convention.setup for convention in conventions)]
    first_setup = next(setup for setup in setups if not setup.is_tentative)
    bind_arguments = cache(module.bind_arguments)
    pending = list(conventions)
    probes: dict[CallConvention, Probe] = {}
    failures: list[ProbeFailure] = []

    def rank_convention(convention: CallConvention) -> tuple[bool, bool, int, bool, bool]:
        """One output for two classes is the last resort of all, and misread channels are that of their setup.

        But a default of one output stays, and no default stays at the price of misread channels.
        """
        position, probe = setups.index(convention.setup), probes.get(convention)
        if probe is None:
            return False, False, position, False, False
        is_single, misreads = probe.has_single_output, probe.misreads_channels
        if convention.setup.is_tentative:
            return False, misreads, position, is_single, misreads
        return is_single, False, position, is_single, misreads

    while pending:
        convention = min(pending, key=rank_convention)
        builder = bind_arguments(convention.setup)
        # A tentative setup leaves the generators alone: how many fail must not change the constants of another one.
        seeding = randomness.seed_globals(0) if convention.setup.is_tentative else nullcontext()
        try:
            with explaining_process_group(), seeding:
                if convention in probes:
                    probe = probes[convention]
                    return ProbeResult(probe.adapt(), convention, builder, failures, probe.is_labelled)
                probes[convention] = _probe_convention(framework, module, builder, convention)
        except Exception as error:  # code of others may fail in any way
            if convention in probes and not isinstance(error, ValueError | TypeError | ProcessGroupError):
                raise
            failure = _record_failure(error, convention, builder, convention in probes, convention.setup is first_setup)
            failures.append(failure)
            pending = _select_remaining(pending, failure, probes)
    raise ValueError(_choose_message(failures, framework.request))


def _probe_convention(framework: Framework, module: UserModule, builder: Builder, convention: CallConvention) -> Probe:
    request = framework.request
    gets_labels = request.adapter.call.loss != "logits" and request.example is not None
    argument = binding.find_label_argument(module.module_type) if gets_labels else None
    if convention.setup.loss is None:
        if argument:
            return _probe_with_labels(framework, builder, convention, argument, module.module_type.__name__)
        return framework.probe_outputs(builder.build, convention)
    loss = convention.setup.loss.bind_format(convention.layout)
    if argument and request.kind == "tokens" and not (loss.function or loss.structure.unchanged):
        labelling = _find_labelling(framework, builder, convention, argument)
        loss = replace(loss, labelling=labelling) if labelling and labelling.feed != "targets" else loss
    return framework.probe_loss(builder.build, convention, loss)


def _probe_with_labels(
    framework: Framework, builder: Builder, convention: CallConvention, argument: str, name: str
) -> Probe:
    """Probe a module that returns logits, and has an argument for labels. If it then returns a loss, that trains."""
    try:
        labelling = _find_labelling(framework, builder, convention, argument)
    except Exception as error:  # code of others may fail in any way
        fault = f"it fails with its argument {argument} ({reason(error)}){plugins.line_of(error)}, so its own loss "
        fault += f"cannot train; fix that, or {binding.FUNCTION}"
        failed = framework.probe_outputs(builder.build, convention)
        return failed._replace(adapt=lambda: failed.adapt().with_faults(fault))
    probe = framework.probe_outputs(builder.build, replace(convention, labelling=labelling))
    if labelling:
        return probe._replace(
            adapt=lambda: probe.adapt().noting(minimizes=f"the loss of {labelling}"), is_labelled=True
        )
    warning = f"{name}: with its argument {argument} it returns no loss, so it is called without; to use that, "
    return probe._replace(adapt=lambda: probe.adapt().noting(warning + binding.FUNCTION))


def _find_labelling(
    framework: Framework, builder: Builder, convention: CallConvention, argument: str
) -> Labelling | None:
    request = framework.request
    x, y = request.make_pair(convention.setup.dtype)
    x = layouts.LAYOUTS[convention.layout or layouts.SAME](x, np)
    return choose_labelling(argument, framework.prepare_gradient(builder.build), x, y, request.kind, request.classes)


def _record_failure(
    error: Exception, convention: CallConvention, builder: Builder, has_worked: bool, is_first_setup: bool
) -> ProbeFailure:
    """Return what an error of a probe means, or with `has_worked` an error of the adaptation after it."""
    setup = convention.setup
    ends_setup = has_worked or isinstance(error, UnbuiltError | NoLossError | ProcessGroupError)
    if setup.loss:
        message = str(error) if ends_setup else setup.loss.explain_error(error)
        is_final = has_worked and not setup.step  # later setups call fewer steps
    else:
        message = str(error) if ends_setup else reason(error) + plugins.line_of(error)
        is_final = ends_setup and not setup.extra_settings
    is_final |= is_first_setup and isinstance(error, UnbuiltError)
    if setup.is_tentative and not has_worked:
        is_final = False
    return ProbeFailure(convention, builder, type(error), message, ends_setup, is_final)


def _select_remaining(
    pending: Sequence[CallConvention], failure: ProbeFailure, probes: Mapping[CallConvention, Probe]
) -> list[CallConvention]:
    """Return the conventions that a failure has not ruled out."""
    failed = failure.convention
    if failure.is_final and failed in probes:
        return []
    if failure.is_final:  # a constructor may refuse two outputs, after it has worked with one
        return [convention for convention in pending if convention in probes]
    if failure.ends_setup:
        return [convention for convention in pending if convention.setup is not failed.setup]
    return [convention for convention in pending if convention is not failed]


def _choose_message(failures: Sequence[ProbeFailure], request: ModelRequest) -> str:
    """Return the final error if there is one, and else that of the likeliest setup, with what else might help."""
    last = failures[-1]
    if last.is_final and last.convention.setup.is_tentative:
        return _explain_setup([last], request)
    if last.is_final:
        return _explain_setup([last], request) + _explain_defaults(failures, last, request)
    first = next(failure for failure in failures if not failure.convention.setup.is_tentative)
    of_first_setup = _select_setup(failures, first)
    message = _explain_setup(of_first_setup, request)
    if issubclass(of_first_setup[-1].error_type, ProcessGroupError):
        return message
    return message + _explain_defaults(failures, first, request) + _suggest_alternatives(message, request)


def _select_setup(failures: Sequence[ProbeFailure], one: ProbeFailure) -> list[ProbeFailure]:
    return [failure for failure in failures if failure.convention.setup is one.convention.setup]


def _explain_defaults(failures: Sequence[ProbeFailure], reported: ProbeFailure, request: ModelRequest) -> str:
    """Return why a module fails with the defaults that may mean no size of the data, if that is another cause."""
    if reported.convention.setup.loss:
        return ""
    with_defaults = [failure for failure in failures if _keeps_only_ambiguous(failure)]
    if not with_defaults:
        return ""
    of_setup = _select_setup(failures, with_defaults[0])
    known = {failure.message for failure in _select_setup(failures, reported)}
    if all(failure.message in known for failure in of_setup):
        return ""
    kept = listed(f"{name}={value!r}" for name, value in with_defaults[0].builder.kept.items())
    return f". With its default {kept}: {_explain_setup(of_setup, request)}"


def _keeps_only_ambiguous(failure: ProbeFailure) -> bool:
    return failure.convention.setup.is_tentative and failure.builder.kept.keys().isdisjoint(UNAMBIGUOUS)


def _explain_setup(failures: Sequence[ProbeFailure], request: ModelRequest) -> str:
    """Return one message for the failures of a setup."""
    last = failures[-1]
    if last.ends_setup:
        message = last.message
    elif last.convention.setup.loss:
        message = failures[0].message
    else:
        problems = {str(failure.convention.layout): failure.message for failure in failures}
        message = layouts.explain_misfit(request.shape, request.classes, request.kind, problems)
    inferred = f" (it was built with {last.builder.inferred})" if last.builder.inferred else ""
    if issubclass(last.error_type, UnbuiltError):  # which has its remedy
        return message + inferred
    return message + inferred + last.builder.suggest_unset(ValueError(message))


def _suggest_alternatives(message: str, request: ModelRequest) -> str:
    example = request.example
    if example is None or request.loss_function or example.collate:
        return ""
    if request.kind == "arrays":
        if [math.prod(field.shape) for field in example.structure.fields[1:]] != [1]:
            return ""
        if len(np.unique(example.batch[1])) <= 2:
            return ". For binary classification without a loss of your own set dataset.kind=classes"
        classification = "" if (example.batch[1] % 1).any() else ", and for classification dataset.kind=classes"
        return f". For regression without a loss of your own set dataset.kind=numbers{classification}"
    if binding.FUNCTION in message:
        return ""
    if example.structure.unchanged:
        return f". Otherwise set dataset.classes if it has more outputs than the labels use, or {binding.FUNCTION}"
    return f". Otherwise {binding.FUNCTION}"


def _describe_convention(result: ProbeResult) -> dict[str, str]:
    """Return the notes that say what was inferred."""
    convention, setup = result.convention, result.convention.setup
    notes = {}
    if convention.layout:
        notes["input"] = convention.layout
    if setup.dtype != "float32":
        notes["dtype"] = setup.dtype
    if describe_call(convention).loss == "validation_step":
        notes["evaluation"] = "validation_step"
    if result.builder.inferred:
        notes["arguments"] = result.builder.inferred
    return notes


def _list_warnings(result: ProbeResult, module: UserModule, request: ModelRequest) -> list[str]:
    """Return a warning if a module's `validation_step` is not used."""
    setup, name = result.convention.setup, module.module_type.__name__
    of_other_setup = [failure for failure in result.failures if failure.convention.setup is not setup]
    if any(failure.convention.setup.step == "validation_step" for failure in of_other_setup):
        problem = _explain_setup(of_other_setup, request)
        return [f"{name}: evaluations use training_step; with validation_step {problem}"]
    return []
