"""Modules for `dynamic.points` whose behaviour changes after the tenth step, or that write to their parameters."""

import copy

import torch
from torch import nn
from torch.nn import functional

from tests.pytorch.dynamic import Plain


class Counted(Plain):
    """Calls `change` in each training step, before it computes."""

    def __init__(self):
        super().__init__()
        self.steps = 0

    def forward(self, x):
        if self.training:
            self.steps += 1
            self.change(x)
        return self.compute(x)

    def change(self, x):
        pass

    def compute(self, x):
        return self[2](self[1](self[0](x)))


def blend(average, value):
    average.lerp_(value, 0.5)


class Refreshing(Plain):
    """Refreshes a buffer every twelfth step, through a helper."""

    def __init__(self):
        super().__init__()
        self.register_buffer("center", torch.zeros(6))
        self.register_buffer("seen", torch.zeros((), dtype=torch.long))
        self.register_buffer("salt", torch.tensor(2**30 + 1))

    def forward(self, x):
        if self.training:
            self.seen += 1
            if self.seen % 12 == 0:
                blend(self.center, x.mean(0) + 1)
        return super().forward(x - self.center)


class WarmingUp(Counted):
    def compute(self, x):
        return super().compute(x) * (2.0 if self.steps > 30 else 1.0)


class CountingForEvaluation(Counted):
    def compute(self, x):
        return super().compute(x) * (1 if self.training else 1 + self.steps / 50)


class Unfreezing(Counted):
    def __init__(self):
        super().__init__()
        self[0].requires_grad_(False)
        self.options = {"frozen_steps": 20}

    def change(self, x):
        if self.steps == self.options["frozen_steps"]:
            self[0].requires_grad_(True)


class Freezing(Counted):
    def change(self, x):
        if self.steps == 20:
            self[0].weight.requires_grad = False


class Probing(Plain):
    def forward(self, x):
        with torch.no_grad():
            hidden = self[1](self[0](x))
        return self[2](hidden)


class Resting(Counted):
    """Gives a layer no gradient for some late steps, during which its momentum rests."""

    def compute(self, x):
        hidden = self[1](self[0](x))
        return self[2](hidden.detach() if 20 < self.steps < 30 else hidden)


class Satisfied(Counted):
    """Its gradients become 0, which is not the same as having none."""

    def compute(self, x):
        return super().compute(x) * (0.0 if self.training and self.steps > 25 else 1.0)


class Renorming(Plain):
    """The initial weights are within the bound."""

    def forward(self, x):
        self[2].weight.data = torch.renorm(self[2].weight.data, 2, 0, 0.9)
        return super().forward(x)


class Clamping(Plain):
    def forward(self, x):
        self[0].weight.data.clamp_(-0.45, 0.45)
        return super().forward(x)


class Shrinking(Plain):
    def forward(self, x):
        if self.training and self[2].weight.norm() > 1.5:
            with torch.no_grad():
                self[2].weight.mul_(0.9)
        return super().forward(x)


class Pruning(Counted):
    def change(self, x):
        if self.steps == 15:
            self[0].weight.data[:2] *= 0


class Targeting(Counted):
    """Copies a layer to a frozen one every eleventh step."""

    def __init__(self):
        super().__init__()
        self.target = copy.deepcopy(self[0]).requires_grad_(False)

    def change(self, x):
        if self.steps % 11 == 0:
            for target, online in zip(self.target.parameters(), self[0].parameters(), strict=True):
                target.data.copy_(online.data)

    def compute(self, x):
        return self[2](self[1](self[0](x) + self.target(x)))


class Annealing(Counted):
    """Sets a number in another layer."""

    def __init__(self):
        super().__init__()
        self[1] = nn.LeakyReLU(1)

    def change(self, x):
        if self.steps == 14:
            self[1].negative_slope = 0.25


class Caching(Counted):
    """Begins late to keep a log and a cache."""

    def __init__(self):
        super().__init__()
        self.log, self.cache = [], None

    def compute(self, x):
        if self.steps < 13:
            return super().compute(x)
        self.log.append(len(x))
        if self.cache is None:
            self.cache = torch.linspace(1, 2, 6)
        return super().compute(x * self.cache)


class Sizing(nn.Module):
    """Builds its last layer in its first call."""

    def __init__(self):
        super().__init__()
        self.body, self.head = nn.Linear(6, 8), None

    def forward(self, x):
        hidden = self.body(x).tanh()
        if self.head is None:
            self.head = nn.Linear(hidden.shape[1], 3)
        return self.head(hidden)


class Surprising(Counted):
    """Makes a change in its 21st step, a number that its code does not name."""

    def __init__(self, how):
        super().__init__()
        self[2].bias.requires_grad_(False)
        self.how, self.phase, self.gain = how, "early", torch.ones(())

    def change(self, x):
        if str(self.steps) != "21":
            return
        if self.how == "unfreezes":
            self[2].bias.requires_grad_(True)
        if self.how == "freezes":
            self[0].bias.requires_grad_(False)
        if self.how == "writes":
            self[0].weight.data.mul_(0.5)
        if self.how == "writes_frozen":
            self[2].bias.data.mul_(0.5)
        if self.how == "writes_attribute":
            self.gain.mul_(0.5)
        if self.how == "switches":
            self.phase = "late"
        if self.how == "builds":
            self.extra = nn.Linear(3, 3)

    def compute(self, x):
        return super().compute(x) * self.gain * (1 if self.phase == "early" else 2)


class Outlying(Plain):
    """Changes a buffer only for certain data, and has no count of steps."""

    def __init__(self, is_read):
        super().__init__()
        self.is_read = is_read
        self.register_buffer("shift", torch.zeros(6))

    def forward(self, x):
        if self.training and len(x) == 5:
            self.shift.add_(1)
        return super().forward(x + self.shift if self.is_read else x)


class Growing(Counted):
    def change(self, x):
        if self.steps == 20:
            self.extra = nn.Linear(3, 3)


CALLS = 0


def count_call():
    global CALLS
    CALLS += 1
    return CALLS


def make_counter():
    calls = 0

    def count():
        nonlocal calls
        calls += 1
        return calls

    return count


class Hiding(Plain):
    """Counts its calls outside its own attributes."""

    calls = 0

    def __init__(self, where):
        super().__init__()
        self.where, self.count = where, make_counter()

    def forward(self, x):
        if self.where == "class":
            type(self).calls += 1
            calls = self.calls
        else:
            calls = self.count() if self.where == "closure" else count_call()
        return functional.relu(super().forward(x)) if calls > 10**6 else super().forward(x)
