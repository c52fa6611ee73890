"""InceptionV3 and LPIPS as published, in float64. They share no code with divco.features or torchvision."""

import torch
import torch.nn.functional as F


def inception(weights, x):
    """Returns FID's features [N, 2048] of the images x [N, 3, H, W]."""

    def valid(name, x, stride=1, padding=0):
        x = F.conv2d(x, weights[f"{name}.conv.weight"].double(), stride=stride, padding=padding)
        norm = [weights[f"{name}.bn.{part}"].double() for part in ("running_mean", "running_var", "weight", "bias")]
        return F.relu(F.batch_norm(x, *norm, eps=0.001))

    def same(name, x):
        return valid(name, x, padding="same")

    def chain(name, length, x):
        for number in range(1, length + 1):
            x = same(f"{name}_{number}", x)
        return x

    def average(x):
        return F.avg_pool2d(x, 3, 1, 1, count_include_pad=False)

    def join(*branches):
        return torch.cat(branches, 1)

    x = valid("Conv2d_1a_3x3", x.double(), 2)
    x = F.max_pool2d(same("Conv2d_2b_3x3", valid("Conv2d_2a_3x3", x)), 3, 2)
    x = F.max_pool2d(valid("Conv2d_4a_3x3", valid("Conv2d_3b_1x1", x)), 3, 2)
    for block in "Mixed_5b", "Mixed_5c", "Mixed_5d":
        x = join(
            same(f"{block}.branch1x1", x),
            chain(f"{block}.branch5x5", 2, x),
            chain(f"{block}.branch3x3dbl", 3, x),
            same(f"{block}.branch_pool", average(x)),
        )
    x = join(
        valid("Mixed_6a.branch3x3", x, 2),
        valid("Mixed_6a.branch3x3dbl_3", chain("Mixed_6a.branch3x3dbl", 2, x), 2),
        F.max_pool2d(x, 3, 2),
    )
    for block in "Mixed_6b", "Mixed_6c", "Mixed_6d", "Mixed_6e":
        x = join(
            same(f"{block}.branch1x1", x),
            chain(f"{block}.branch7x7", 3, x),
            chain(f"{block}.branch7x7dbl", 5, x),
            same(f"{block}.branch_pool", average(x)),
        )
    x = join(
        valid("Mixed_7a.branch3x3_2", same("Mixed_7a.branch3x3_1", x), 2),
        valid("Mixed_7a.branch7x7x3_4", chain("Mixed_7a.branch7x7x3", 3, x), 2),
        F.max_pool2d(x, 3, 2),
    )
    for block in "Mixed_7b", "Mixed_7c":
        once = same(f"{block}.branch3x3_1", x)
        twice = chain(f"{block}.branch3x3dbl", 2, x)
        pooled = average(x) if block == "Mixed_7b" else F.max_pool2d(x, 3, 1, 1)
        x = join(
            same(f"{block}.branch1x1", x),
            same(f"{block}.branch3x3_2a", once),
            same(f"{block}.branch3x3_2b", once),
            same(f"{block}.branch3x3dbl_3a", twice),
            same(f"{block}.branch3x3dbl_3b", twice),
            same(f"{block}.branch_pool", pooled),
        )
    return x.mean((2, 3))


def lpips(weights, pair):
    """Returns the distance between two images [2, 3, H, W]. The weights are those of AlexNet and the linear layers."""
    shift = torch.tensor([-0.030, -0.088, -0.188]).view(3, 1, 1)
    scale = torch.tensor([0.458, 0.448, 0.450]).view(3, 1, 1)
    x = (pair.double() - shift) / scale
    distance = 0.0
    for layer, (position, stride, padding) in enumerate([(0, 4, 2), (3, 1, 2), (6, 1, 1), (8, 1, 1), (10, 1, 1)]):
        if layer in (1, 2):
            x = F.max_pool2d(x, 3, 2)
        name = f"features.{position}"
        x = F.relu(F.conv2d(x, weights[f"{name}.weight"].double(), weights[f"{name}.bias"].double(), stride, padding))
        one, other = x / (x.norm(dim=1, keepdim=True) + 1e-10)
        distance += F.conv2d((one - other) ** 2, weights[f"lin{layer}.model.1.weight"].double()).mean().item()
    return distance
