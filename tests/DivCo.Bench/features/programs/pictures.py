"""The peers of the built-in tasks' commands: pictures.py read | generate COUNT | evaluate FOLDER COUNT.

Each imports only what it needs.
"""

import glob
import os
import sys

import PIL.Image

_BATCH_SIZE = 100


def read() -> None:
    for file in glob.glob("photos/*/*"):
        PIL.Image.open(file).resize((32, 32))


def generate(count: str) -> None:
    import torch

    sys.path.insert(0, "exported")
    import generator

    network = generator.load("exported")
    os.mkdir(f"peer-{count}")
    for numbers in torch.arange(int(count)).split(_BATCH_SIZE):
        latents = torch.randn(len(numbers), network.layer1.conv.in_channels - network.classes)
        with torch.no_grad():
            images = network(latents, torch.zeros_like(numbers))
        for number, image in zip(numbers.tolist(), images.add(1).mul(127.5).byte().permute(0, 2, 3, 1).numpy()):
            PIL.Image.fromarray(image).save(f"peer-{count}/{number}.png")


def evaluate(folder: str, count: str) -> None:
    import torch
    import torchvision
    from torchmetrics.image.fid import FrechetInceptionDistance

    network = torchvision.models.resnet18().eval()
    network.fc = torch.nn.Identity()
    network.num_features = 512
    distance = FrechetInceptionDistance(network, normalize=True)
    for pattern, is_real in ((f"{folder}/**/*.png", False), ("photos/*/*", True)):
        files = sorted(glob.glob(pattern, recursive=True))[-int(count) :]
        pictures = [PIL.Image.open(file).convert("RGB").resize((44, 32)) for file in files]
        with torch.no_grad():
            for batch in torch.stack(list(map(torchvision.transforms.ToTensor(), pictures))).split(_BATCH_SIZE):
                distance.update(batch, real=is_real)
    print(distance.compute())


if __name__ == "__main__":
    os.environ["OMP_NUM_THREADS"] = "1"
    {"read": read, "generate": generate, "evaluate": evaluate}[sys.argv[1]](*sys.argv[2:])
