"""A loop for null GPUs that chooses its GPU without torchrun's variables, as PyTorch's tutorial on DDP does."""

import divco
import torch
from torch import distributed, nn


def create_loop_on(gpu, lr=0.1):
    """Its validation returns the GPUs and the modes of all shards, and the GPUs that one of them counts."""
    device = torch.device(gpu.format(rank=distributed.get_rank()))
    net = nn.Sequential(nn.Linear(2, 8), nn.Dropout(), nn.Linear(8, 1)).to(device)
    optimizer = torch.optim.SGD(net.parameters(), lr)

    def train_step(batch):
        loss = net(batch.to(device) + torch.randn(2, device=device)).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate():
        shards = [None] * distributed.get_world_size()
        own = (str(torch.cuda.get_device_properties().uuid), torch._C._len_torch_function_stack())
        distributed.all_gather_object(shards, own)
        uuids, modes = zip(*shards)
        return {"gpus": len(set(uuids)), "modes": sum(modes), "count": torch.cuda.device_count()}

    return divco.Loop(train_step, list(torch.randn(64, 2)), validate=validate, validate_every=1000)
