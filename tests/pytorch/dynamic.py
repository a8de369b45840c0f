"""Models, losses and data that no graph can hold, as a PyTorch user writes them."""

# ruff: noqa: NPY002

import random
from os.path import exists

import numpy as np
import torch
from torch import nn
from torch.nn import functional
from torch.nn.utils import rnn
from torch.utils.data import DataLoader

DRAWS = []  # what the losses have drawn in training, with their batches


def points():
    x = torch.randn(80, 6)
    samples = list(zip(x, (x[:, :3].argmax(1)).tolist(), strict=True))
    return samples[:64], samples[64:]


class Plain(nn.Sequential):
    def __init__(self):
        super().__init__(nn.Linear(6, 8), nn.Tanh(), nn.Linear(8, 3))


class Routed(nn.Module):
    """Each sample takes one expert, and the batch takes as many refinements as it needs."""

    def __init__(self):
        super().__init__()
        self.stem, self.norm = nn.Linear(6, 8, bias=False).requires_grad_(False), nn.BatchNorm1d(8)
        self.experts = nn.ModuleList(nn.Linear(8, 8) for _ in range(2))
        self.rare, self.head = nn.Linear(8, 8), nn.Linear(8, 3)

    def forward(self, x):
        hidden = self.norm(self.stem(x))
        routed = torch.zeros_like(hidden)
        for number, expert in enumerate(self.experts):
            chosen = (x[:, 0] > 0) == number
            if chosen.any():
                routed[chosen] = expert(hidden[chosen]).tanh()
        if x.max() > 2.8:
            routed = routed + self.rare(routed)
        while routed.abs().max() > 0.9:
            routed = routed * 0.8
        return self.head(routed)


def cross_entropy(model, batch):
    return functional.cross_entropy(model(batch[0]), batch[1])


def mix(model, batch, weight, order):
    x, y = batch
    logits = model(weight * x + (1 - weight) * x[order])
    return weight * functional.cross_entropy(logits, y) + (1 - weight) * functional.cross_entropy(logits, y[order])


def mixup(model, batch):
    if not model.training:
        return cross_entropy(model, batch)
    weight, order = np.random.beta(0.8, 0.8), torch.randperm(len(batch[0]))
    DRAWS.append((batch[0].numpy().tobytes(), weight, order))
    return mix(model, batch, weight, order)


def penalized(model, batch):
    x = batch[0].requires_grad_()
    loss = cross_entropy(model, batch)
    return loss + 10 * torch.autograd.grad(loss, x, create_graph=True)[0].square().sum()


class Stepping(Plain):
    def training_step(self, batch, batch_idx):
        x, y = batch
        self.log("classes", len(torch.unique(y)))
        return functional.cross_entropy(self(x), y, label_smoothing=0.5)


class Counting(Plain):
    """Keeps state in a number, in a tensor, and in a buffer that it assigns; and has a cache and a log."""

    def __init__(self):
        super().__init__()
        self.steps, self.center, self.cache, self.log = 0, torch.zeros(6), None, []
        self.gain = 0.5
        self.register_buffer("scale", torch.ones(()))

    def forward(self, x):
        if self.cache is None:
            self.cache = torch.linspace(1, 2, 6)
        if self.training:
            self.steps += 1
            self.center = self.center.lerp(x.mean(0), 0.2)
            self.scale = 0.9 * self.scale + 0.1 * x.abs().mean()
            self.log.append(len(x))
            if self.steps == 20:
                self.gain = 1.0
        return super().forward(self.cache * (x - self.center) / self.scale) * self.gain


class Noisy(Plain):
    """Its outputs show what it has drawn from each generator."""

    def __init__(self):
        super().__init__()
        self.generator = np.random.default_rng(0)

    def forward(self, x):
        draws = [random.random(), np.random.rand(), self.generator.random(), torch.rand(()).item()]
        if self.training:
            DRAWS.append(draws)
        return super().forward(functional.dropout(x, 0.3, self.training) * sum(draws) / 2)


class Odd(Plain):
    def __init__(self, how):
        super().__init__()
        self.how, self.history, self.first = how, [], None
        self.register_buffer("large", torch.zeros(2**17))

    def forward(self, x):
        if self.how == "history":
            self.history.append(x.mean().item())
            x = x - sum(self.history) / len(self.history)
        if self.how == "first":
            self.first = x.mean(0) if self.first is None else self.first
            x = x - self.first
        if self.how == "cached_weights" and not self.training:
            self.first = self[0].weight.sum() if self.first is None else self.first
            x = x * self.first
        if self.how == "unseeded":
            x = x * np.random.default_rng().random()
        if self.how == "late_write" and len(x) == 5:
            self.large += 1
        if self.how == "late_assignment" and len(x) == 5:
            self.large = self.large + 1
        logits = super().forward(x)
        if self.how == "softmax":
            return logits.softmax(1)[:, :3]
        return logits.softmax(1).clone().mul_(2) if self.how == "scaled_softmax" else logits


class Latching(Plain):
    def __init__(self, level):
        super().__init__()
        self.level = level

    def forward(self, x):
        if len(x) == 5:
            self.level = 0.5
        return super().forward(x + self.level)


class Attending(nn.Module):
    def __init__(self):
        super().__init__()
        self.block = nn.TransformerEncoderLayer(2, 2, 4, dropout=0.5, batch_first=True)
        self.dropout, self.norm, self.head = nn.Dropout(0.5), nn.BatchNorm1d(6), nn.Linear(6, 3)

    def forward(self, x):
        return self.head(self.block(self.norm(self.dropout(x)).view(-1, 3, 2)).flatten(1))


class Failing(Plain):
    """Fails at its 13th step, while a file exists."""

    def __init__(self, flag):
        super().__init__()
        self.flag, self.steps = flag, 0

    def forward(self, x):
        self.steps += self.training
        if self.steps > 12 and exists(self.flag):
            raise KeyError("no such expert")
        return super().forward(functional.dropout(x, 0.1, self.training))


def utterances():
    """Frames and transcripts of different lengths, with a text that no array holds."""
    lengths = torch.randint(6, 12, (48,)).tolist()
    samples = [{"frames": torch.randn(n, 4), "text": "abc"[: 1 + n % 3], "speaker": n % 2} for n in lengths]
    return DataLoader(samples[:36], collate_fn=collate_utterances), samples[36:]


def collate_utterances(samples):
    return {
        "frames": rnn.pack_sequence([sample["frames"] for sample in samples], enforce_sorted=False),
        "targets": torch.tensor([1 + "abc".index(letter) for sample in samples for letter in sample["text"]]),
        "target_lengths": [len(sample["text"]) for sample in samples],
    }


class Recognizer(nn.Module):
    def __init__(self):
        super().__init__()
        self.lstm, self.head = nn.LSTM(4, 5), nn.Linear(5, 4)

    def forward(self, frames):
        hidden, lengths = rnn.pad_packed_sequence(self.lstm(frames)[0])
        return self.head(hidden).log_softmax(2), lengths


def ctc(model, batch):
    log_probabilities, lengths = model(batch["frames"])
    return functional.ctc_loss(log_probabilities, batch["targets"], lengths, torch.tensor(batch["target_lengths"]))


def make_sequences():
    return [torch.randint(1, 9, (n,)) for n in torch.randint(2, 9, (60,)).tolist()]


def tagged():
    def collate(sequences):
        tags = rnn.pad_sequence([tokens % 3 for tokens in sequences], True, -100)
        return {"tokens": rnn.pad_sequence(sequences, True), "labels": tags}

    return DataLoader(make_sequences(), collate_fn=collate)


class Tagger(nn.Module):
    def __init__(self):
        super().__init__()
        self.table, self.head = nn.Embedding(9, 4), nn.Linear(4, 3)

    def forward(self, tokens, labels):
        return functional.cross_entropy(self.head(self.table(tokens)).transpose(1, 2), labels)


def sorted_pairs():
    def collate(samples):
        sequences, labels = zip(*sorted(samples, key=lambda sample: -len(sample[0])), strict=True)
        return rnn.pack_sequence(sequences), torch.tensor(labels)

    samples = [(tokens[:, None].float() / 4 - 1, int(tokens[-1] > 4)) for tokens in make_sequences()]
    return DataLoader(samples, collate_fn=collate)


class Jittered(torch.utils.data.Dataset):
    def __len__(self):
        return 16

    def __getitem__(self, i):
        return torch.randn(2 + i % 3, 1), i % 2


def jittered():
    def collate(samples):
        sequences, labels = zip(*samples, strict=True)
        return rnn.pack_sequence(sequences, enforce_sorted=False), torch.tensor(labels)

    return DataLoader(Jittered(), collate_fn=collate), Jittered()


class Reader(nn.Module):
    def __init__(self, num_classes):
        super().__init__()
        self.gru, self.head = nn.GRU(1, 4), nn.Linear(4, num_classes)

    def forward(self, packed):
        return self.head(self.gru(packed)[1][0])
