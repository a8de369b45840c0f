"""Data-parallel training and local SGD in plain PyTorch, with one process per rank."""

import torch
from torch import distributed, nn
from torch.distributed.algorithms.model_averaging.averagers import PeriodicModelAverager

WORKERS, WINDOW = 3, 4
RATE, DECAY = 0.01, 0.1
CLIP_NORM = 0.35  # clips only some mean gradients, so that their scale matters even to Adam


def make_model():
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 8), nn.Tanh(), nn.Linear(8, 10))


def train_with_ddp(model, optimizer, batches):
    """Accumulate the gradients of a window, and take one step with their mean over all ranks."""
    replica = nn.parallel.DistributedDataParallel(model)
    for count, (images, labels) in enumerate(batches, 1):
        loss = nn.functional.cross_entropy(replica(images), labels)
        (loss / WINDOW).backward()
        if count % WINDOW == 0:
            take_step(model, optimizer)


def train_with_averager(model, optimizer, batches):
    """Take a step per batch, and average the ranks' parameters after each window."""
    averager = PeriodicModelAverager(period=WINDOW, warmup_steps=WINDOW - 1)
    for images, labels in batches:
        nn.functional.cross_entropy(model(images), labels).backward()
        take_step(model, optimizer)
        averager.average_parameters(model.parameters())


def take_step(model, optimizer):
    nn.utils.clip_grad_norm_(model.parameters(), CLIP_NORM)
    optimizer.step()
    optimizer.zero_grad(set_to_none=False)  # the averager skips parameters without a gradient


def run_rank(rank, train, batches_by_rank, folder):
    """Train one rank on its NumPy batches, and save its weights in `folder`."""
    distributed.init_process_group("gloo", (folder / "store").as_uri(), rank=rank, world_size=WORKERS)
    torch.manual_seed(0)
    model = make_model()
    optimizer = torch.optim.AdamW(model.parameters(), RATE, weight_decay=DECAY)
    batches = [(torch.tensor(images), torch.tensor(labels).long()) for images, labels in batches_by_rank[rank]]
    train(model, optimizer, batches)
    torch.save(model.state_dict(), folder / f"rank{rank}.pt")
    distributed.destroy_process_group()
