"""The classifiers that both sides train."""

import torch
from torch import Tensor, nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, TensorDataset

FEATURES = 32
_CLASSES = 10
_BATCH_SIZE = 32
_EXAMPLES = {"tiny": (1024, FEATURES), "wide": (1024, FEATURES), "cnn": (4096, 3, 32, 32), "resnet": (640, 3, 96, 96)}


def create_model(kind: str) -> nn.Module:
    if kind == "resnet":
        import torchvision

        return torchvision.models.resnet18(num_classes=_CLASSES)
    if kind == "cnn":
        body = [nn.Conv2d(3, 32, 3), nn.ReLU(), nn.Conv2d(32, 64, 3, 2), nn.BatchNorm2d(64), nn.ReLU()]
        return nn.Sequential(*body, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(64, _CLASSES))
    width = 7040 if kind == "wide" else 64
    return nn.Sequential(nn.Linear(FEATURES, width), nn.SiLU(), nn.Linear(width, width), nn.Linear(width, _CLASSES))


def build(kind: str, lr: float = 0.001) -> tuple[nn.Module, torch.optim.Optimizer, DataLoader]:
    torch.manual_seed(0)
    inputs = torch.randn(_EXAMPLES[kind])
    loader = DataLoader(TensorDataset(inputs, torch.randint(_CLASSES, [len(inputs)])), _BATCH_SIZE, shuffle=True)
    model = create_model(kind)
    create_optimizer = torch.optim.SGD if kind == "wide" else torch.optim.Adam
    return model, create_optimizer(model.parameters(), lr), loader


def update(model: nn.Module, optimizer: torch.optim.Optimizer, batch: list[Tensor]) -> Tensor:
    loss = F.cross_entropy(model(batch[0]), batch[1])
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    return loss
