"""Modules for `dynamic.points` that deserve a warning, and similar ones that do not."""

import torch
from torch import nn
from torch.nn import functional

from tests.pytorch.dynamic import Plain

CRITERION = nn.Linear(3, 3)


class Listing(Plain):
    def __init__(self):
        super().__init__()
        self.hidden = [nn.Linear(6, 6), nn.Tanh()]

    def forward(self, x):
        return super().forward(self.hidden[1](self.hidden[0](x)))


class Scaling(Plain):
    def __init__(self, how):
        super().__init__()
        self.how, gain = how, torch.ones(6, requires_grad=True)
        self.gains = {"first": gain} if how == "dict" else {}
        self.scale = lambda x: x * gain
        if how == "attribute":
            self.gain = gain
        if how == "buffer":
            self.register_buffer("gain", gain)
        if how == "alias":
            self.gain = nn.Parameter(gain)
            self.gains = {"first": self.gain}

    def forward(self, x):
        if self.how == "constant":
            return super().forward(self.scale(x).detach())
        if self.how == "closure":
            return super().forward(self.scale(x))
        if self.how == "new":
            return super().forward(x * nn.Parameter(torch.ones(6)))
        if self.how == "initial_state":
            return super().forward(x + torch.zeros(6, requires_grad=True))
        return super().forward(x * (self.gains["first"] if self.gains else self.gain))


class Late(Plain):
    def forward(self, x):
        if not hasattr(self, "gain"):
            self.gain = nn.Parameter(torch.ones(6))
        return super().forward(x * self.gain)


class OnlyListing(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = [nn.Linear(6, 3)]

    def forward(self, x):
        return self.layers[0](x)


class Clamping(Plain):
    def forward(self, x):
        return super().forward(x).softmax(1).clamp(1e-7)


class Mixing(Plain):
    def forward(self, x):
        return super().forward(x).softmax(0).log()


class Balancing(Plain):
    def forward(self, x):
        logits = super().forward(x)
        return logits, logits.square().mean()


class Hooking(Plain):
    """Installs a hook in its first call, as `transformers` does for hidden states."""

    def forward(self, x):
        if not hasattr(self, "is_hooked"):
            self.is_hooked = bool(self[0].register_forward_hook(lambda _, __, hidden: 2 * hidden))
        return super().forward(x)


def synchronized():
    return nn.Sequential(nn.SyncBatchNorm(6), Plain())


def with_criterion(model, batch):
    return functional.cross_entropy(CRITERION(model(batch[0])), batch[1])


def weighted(model, batch):
    return functional.cross_entropy(model(batch[0]), batch[1], weight=torch.tensor([1.0, 5.0, 1.0]))
