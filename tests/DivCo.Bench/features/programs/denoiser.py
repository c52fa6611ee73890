"""A tiny search as a user writes it. denoiser_script.py does the same without divco."""

import divco
import torch
from torch import nn
from torch.nn.functional import mse_loss
from torch.utils.data import DataLoader


def main(lr: float = 0.001) -> "divco.Loop":
    waves = [torch.linspace(0, 6, 32).add(shift).sin() for shift in range(1024)]
    loader = DataLoader(waves, batch_size=32, shuffle=True)
    model = nn.Sequential(nn.Linear(32, 64), nn.SiLU(), nn.Linear(64, 32))
    optimizer = torch.optim.Adam(model.parameters(), lr)

    def train_step(clean: torch.Tensor) -> torch.Tensor:
        loss = mse_loss(model(clean + 0.3 * torch.randn_like(clean)), clean)
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, loader)


if __name__ == "__main__":
    sweep = divco.run(main, epochs=10, parameters={"lr": [0.001, 0.01]})
    torch.save(sweep.best.load().model.state_dict(), "denoiser.pt")
