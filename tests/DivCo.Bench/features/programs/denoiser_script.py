"""The search of denoiser.py as a plain script."""

import torch
from torch import nn
from torch.nn.functional import mse_loss
from torch.utils.data import DataLoader

torch.set_num_threads(1)
for lr in (0.001, 0.01):
    waves = [torch.linspace(0, 6, 32).add(shift).sin() for shift in range(1024)]
    loader = DataLoader(waves, batch_size=32, shuffle=True)
    model = nn.Sequential(nn.Linear(32, 64), nn.SiLU(), nn.Linear(64, 32))
    optimizer = torch.optim.Adam(model.parameters(), lr)
    for _ in range(10):
        for clean in loader:
            mse_loss(model(clean + 0.3 * torch.randn_like(clean)), clean).backward()
            optimizer.step()
            optimizer.zero_grad()
torch.save(model.state_dict(), "denoiser.pt")
