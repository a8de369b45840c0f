"""Modules that return a loss when they get their labels."""

import torch
from torch import nn
from torch.nn import functional


class Experts(nn.Module):
    """A language model whose loss has a balancing term. `how` says what it does with its labels, and returns."""

    def __init__(self, vocab_size, how="targets", positions=64):
        super().__init__()
        self.how = how.split("_")
        self.table, self.places = nn.Embedding(vocab_size, 8), nn.Embedding(positions, 8)
        self.router, self.head = nn.Linear(8, 4), nn.Linear(8, vocab_size)
        if "zero" in self.how:  # so that the first loss is the same for all labels
            nn.init.zeros_(self.head.weight)
            nn.init.zeros_(self.head.bias)

    def forward(self, tokens, labels=None):
        hidden = self.table(tokens) + self.places(torch.arange(tokens.shape[1]))
        logits = self.head(hidden.tanh())
        if labels is None:
            return logits[:, -1:] if "last" in self.how else logits
        scores, balance = logits, self.router(hidden).softmax(-1).mean((0, 1)).square().sum()
        if "shifts" in self.how:
            scores, labels = logits[:, :-1], labels[:, 1:]
        if "late" in self.how:
            scores, labels = logits[:, 3:], labels[:, 3:]
        loss = functional.cross_entropy(scores.flatten(0, 1), labels.flatten(), label_smoothing=0.1)
        if "apart" in self.how:
            return {"loss": loss, "logits": logits, "aux_loss": balance}
        loss = loss + 3 * balance
        if "alone" in self.how:
            return loss
        if "flat" in self.how:
            return logits.flatten(0, 1), loss
        return {"loss": loss, "logits": logits, "aux_loss": balance} if "shifts" in self.how else (logits, loss)


class Classifier(nn.Module):
    def __init__(self, how="smooths"):
        super().__init__()
        self.how, self.norm, self.layer = how, nn.BatchNorm1d(64), nn.Linear(64, 10)

    def forward(self, x, labels=None):
        logits = self.layer(self.norm(x.flatten(1)))
        if labels is None:
            return logits
        if self.how == "fails":
            return logits, functional.binary_cross_entropy_with_logits(logits, labels)
        margins = logits - functional.one_hot(labels, 10)
        if self.how == "margin":
            return margins
        loss = functional.cross_entropy(margins, labels, label_smoothing=0.2)
        return loss if self.how == "alone" else (loss, margins)
