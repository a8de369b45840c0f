"""PyTorch as a `Framework`: a module is exported with `torch.export`, or runs eagerly; needs the extra `torch`."""

from functools import partial
from typing import Any

import torch

from distopt.adapters import layouts
from distopt.adapters.frameworks import BuildModule, CallConvention, Framework, OwnSteps, Probe
from distopt.adapters.labelling import Differentiate
from distopt.adapters.losses import UserLoss
from distopt.pytorch import lightning, modules
from distopt.pytorch.conversion import ModuleSource, prepare_predictor
from distopt.pytorch.converted import Converted
from distopt.pytorch.inspection import inspect_module
from distopt.pytorch.labelled import call_with_labels, differentiate_loss
from distopt.pytorch.own_loss import adapt_loss, evaluate_loss
from distopt.pytorch.records import DataSignature


class PyTorch(Framework):
    """Probes a module by one evaluation, and leaves the slow export to `Probe.adapt`."""

    has_channels_first = True

    def find_steps(self, module_type: type) -> OwnSteps | None:
        """See `Framework`."""
        if not hasattr(module_type, "training_step"):
            return None
        has_both = all(lightning.defines(module_type, step) for step in lightning.PREFIXES)
        validating = lightning.Steps(validates=True) if has_both else None
        return OwnSteps(lightning.Steps(validates=False), validating, lightning.defines(module_type, "training_step"))

    def probe_outputs(self, build: BuildModule, convention: CallConvention) -> Probe:
        """See `Framework`."""
        request, dtype = self.request, convention.setup.dtype
        channels = request.adapter.channels
        data = DataSignature(request.shape, request.classes, request.kind)
        if request.example and dtype != "float32":
            data = data._replace(dtype=dtype)
            x = modules.choose_checked(request.example.batch[0].astype(dtype))
        else:
            x = modules.make_example(data)
        arrange = partial(_arrange_samples, convention.layout or layouts.SAME, channels is not None)
        source = ModuleSource.of(partial(build, None), lambda module, x: module(arrange(x)), x, request.adapter)
        if labelling := convention.labelling:
            x, y = map(torch.tensor, request.make_pair(dtype))
            source = source._replace(call=partial(call_with_labels, labelling, request.kind, arrange), x=(x, y))
        with source.seed_generators():
            wrapped = source.construct()
            outputs = modules.trace_outputs(wrapped, source.x)
        if labelling:  # its loss is the last class, and includes that of a router
            outputs = outputs._replace(shape=(*outputs.shape[:-1], outputs.shape[-1] - 1), router_weight=None)
        source = source.learn_from(wrapped)
        has_single_output = request.is_binary and outputs.shape == (len(x), 1)
        if not has_single_output:
            layouts.require_outputs(outputs.shape, x.shape, request.classes, request.kind)

        def adapt() -> Converted:
            converted = prepare_predictor(source, wrapped, outputs, data, request.adapter.execution)
            converted = converted.replace_fields(takes_labels=labelling is not None)
            converted = converted.noting(*layouts.doubts(request.shape, channels, outputs.convolved))
            instead = "only forward is called, and local chooses the optimizer"
            return inspect_module(converted, source, wrapped, None, instead)

        return Probe(adapt, layouts.misreads_channels(request.shape, channels, outputs.convolved), has_single_output)

    def prepare_gradient(self, build: BuildModule) -> Differentiate:
        """See `Framework`."""
        return partial(differentiate_loss, partial(build, None), self.request.kind)

    def probe_loss(self, build: BuildModule, convention: CallConvention, loss: UserLoss) -> Probe:
        """See `Framework`."""
        evaluated = evaluate_loss(partial(build, None), loss, self.request.adapter)
        return Probe(partial(adapt_loss, evaluated, self.request))


def _arrange_samples(layout: str, contiguous: bool, x: torch.Tensor) -> Any:
    """Return samples in a layout. `view` needs a contiguous batch, as a DataLoader gives."""
    x = layouts.LAYOUTS[layout](x, torch)
    return x.contiguous() if contiguous else x
