"""A training script as it is written for a GPU. Its models differ only in the device that they ask for."""

import torch
from torch import nn

DETECTED = "cuda" if torch.cuda.is_available() else "mps" if torch.backends.mps.is_available() else "cpu"
OFFSET = torch.linspace(0, 1, 6, device="cuda")


class Net(nn.Module):
    def __init__(self, device=DETECTED, branches=False):
        super().__init__()
        self.device, self.branches = device, branches
        self.places = nn.Embedding(6, 1, device=device)
        self.head = nn.Linear(6, 3).to(device)

    def forward(self, x):
        x = x.to(self.device) + self.places(torch.arange(6, device=self.device)).T + OFFSET.cuda()
        if self.branches and x.sum() > 0:
            x = torch.utils.checkpoint.checkpoint(self.scale, x, use_reentrant=False)  # runs again in `backward`
        return self.head(x)

    def scale(self, x):
        return x.tanh() * torch.full((), 2.0, device=self.device)


def factory(shape, classes, device):
    return Net(device).to(device)


class Noisy(torch.utils.data.Dataset):
    def __init__(self, device=DETECTED):
        self.device = device
        self.x = torch.randn(40, 6, device=device)

    def __len__(self):
        return len(self.x.to(self.device))

    def __getitem__(self, index):
        return self.x[index] + 0.1 * torch.randn(6, device=self.device), index % 3


def loader(device):
    def collate(samples):
        return torch.stack([x for x, _ in samples]).to(device), torch.tensor([y for _, y in samples], device=device)

    return torch.utils.data.DataLoader(Noisy(device), collate_fn=collate)


def loss(model, batch):
    x, y = batch
    return nn.functional.cross_entropy(model(x), y.to(model.device), torch.ones(3, device=model.device))
