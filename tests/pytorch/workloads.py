"""Models, data and losses as a PyTorch user writes them."""

import torch
from torch import nn
from torch.nn import functional


class Autoencoder(nn.Module):
    """A VAE. Its noise is drawn, or given so that two frameworks can have the same."""

    def __init__(self, output_dim=12):
        super().__init__()
        self.encoder = nn.Sequential(nn.Linear(output_dim, 8), nn.Tanh(), nn.Linear(8, 4))
        self.decoder = nn.Linear(2, output_dim)

    def forward(self, x, noise=None):
        mean, log_variance = self.encoder(x).chunk(2, 1)
        noise = torch.randn_like(mean) if noise is None else noise
        return self.decoder(mean + noise * (log_variance / 2).exp()).sigmoid(), mean, log_variance


def elbo(model, batch):
    decoded, mean, log_variance = model(*batch)
    divergence = (mean**2 + log_variance.exp() - log_variance - 1).sum() / 2
    loss = functional.binary_cross_entropy(decoded, batch[0], reduction="sum") + divergence
    return {"loss": loss, "kl": divergence / len(mean)}


def noise_only(model, batch):
    return model(batch[0])[0].mean() * 0 + (torch.randn_like(batch[0]) ** 2).mean()


class Pixels(torch.utils.data.Dataset):
    """Each read of a sample has new noise."""

    def __init__(self):
        self.x = torch.rand(60, 12) ** 3

    def __len__(self):
        return len(self.x)

    def __getitem__(self, i):
        return self.x[i], torch.randn(2)


def pixels():
    return torch.utils.data.random_split(Pixels(), [40, 20])


def sentences():
    """Sentences of unequal length, some without a masked word."""
    samples = []
    for length in torch.randint(3, 9, (60,)):
        words, hidden = torch.randint(2, 20, (length,)), torch.rand(length) < 0.25
        given = {"input_ids": words.masked_fill(hidden, 1), "attention_mask": torch.ones_like(words)}
        samples.append(given | {"labels": words.masked_fill(~hidden, -100)})
    return samples


def phrases():
    return [(torch.tensor([i % 2, 49 if i == 57 else 3]), i % 2) for i in range(100)]


class Bag(nn.Module):
    def __init__(self, vocab_size=50, num_classes=1000):
        super().__init__()
        self.words = nn.Embedding(vocab_size, num_classes)

    def forward(self, x):
        return self.words(x).mean(1)


def bag(**options):
    return Bag(**options)


class Stepping(Bag):
    def training_step(self, batch, batch_idx):
        logits = self(batch[0])
        self.log("train_acc", (logits.argmax(1) == batch[1]).float().mean(), prog_bar=True)
        return functional.cross_entropy(logits, batch[1])


class Bigram(nn.Module):
    def __init__(self, vocab_size):
        super().__init__()
        self.table = nn.Embedding(vocab_size, vocab_size)

    def forward(self, tokens, targets):
        logits = self.table(tokens)
        return logits, functional.cross_entropy(logits.transpose(1, 2), targets)
