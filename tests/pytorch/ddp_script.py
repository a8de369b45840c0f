"""Modules, losses and data that were written for DistributedDataParallel."""

import torch
from torch import distributed, nn
from torch.utils.data import DataLoader, DistributedSampler


class Net(nn.Module):
    def __init__(self, gathers_in=None):
        super().__init__()
        self.gathers_in = gathers_in
        self.layer = nn.Linear(4, 2)
        if gathers_in == "constructor":
            distributed.get_rank()

    def forward(self, x):
        if self.gathers_in == "forward" or (self.gathers_in == "training" and self.training):
            distributed.all_reduce(x.detach().clone())
        return self.layer(x)


class Steps(Net):
    def training_step(self, batch, index):
        return loss(self, batch)

    def validation_step(self, batch, index):
        distributed.barrier()


def wrapped(*, shape, classes):
    return nn.parallel.DistributedDataParallel(Net())


def normalized(synchronized=True):
    module = nn.Sequential(nn.Linear(4, 3), nn.BatchNorm1d(3), nn.Linear(3, 2))
    return nn.SyncBatchNorm.convert_sync_batchnorm(module) if synchronized else module


def loss(model, batch):
    return nn.functional.cross_entropy(model(batch[0]), batch[1])


def data():
    return [(x, i % 2) for i, x in enumerate(torch.randn(40, 4))]


def sharded():
    return DataLoader(data(), sampler=DistributedSampler(data()))
