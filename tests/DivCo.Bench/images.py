"""The references of 'divco-bench images'. Each line of input is a JSON list: a function and its arguments.

Each answer is a line with its times.
"""

import json
import multiprocessing
import os
import subprocess
import sys
import time

import numpy as np
import torch
from PIL import Image
from torchvision import datasets, transforms


def make(folder, count, classes, width, height, ending):
    """Makes a folder of hard links to 200 synthetic photos."""
    random = np.random.default_rng(0)

    def noise(grain):
        levels = random.integers(0, 256, (max(2, height // grain), max(2, width // grain), 3), dtype=np.uint8)
        return Image.fromarray(levels).resize((width, height), Image.BILINEAR)

    os.makedirs(f"{folder}-photos")
    for i in range(min(count, 200)):
        photo = Image.blend(Image.blend(noise(96), noise(12), 0.35), noise(2), 0.15)
        photo.save(f"{folder}-photos/{i}.{ending}", quality=92)
    for label in range(min(count, classes)):
        os.makedirs(f"{folder}/{label:04}")
    for i in range(count):
        os.link(f"{folder}-photos/{i % 200}.{ending}", f"{folder}/{i % classes:04}/{i:07}.{ending}")


def prepare(paths, size, target):
    with open(target, "wb") as file:
        for path in paths:
            image = Image.open(path).convert("RGB")
            side = min(image.size)
            left = (image.width - side) // 2
            top = (image.height - side) // 2
            file.write(image.crop((left, top, left + side, top + side)).resize((size, size), Image.BICUBIC).tobytes())


def first_pass(folder, size, count, cores):
    """Writes the resized middle squares of some images to files."""
    paths = [path for path, _ in datasets.ImageFolder(folder).samples[:count]]
    with multiprocessing.Pool(cores) as pool:
        pool.starmap(prepare, [(paths[i::cores], size, f"{folder}-pixels-{i}") for i in range(cores)])
        pool.close()
        pool.join()


def feed(folder, size, count, cores):
    """Reads batches of floats through a DataLoader."""
    resize = transforms.Resize(size, transforms.InterpolationMode.BICUBIC)
    data = datasets.ImageFolder(
        folder, transforms.Compose([transforms.CenterCrop(384), resize, transforms.PILToTensor()])
    )
    sampler = torch.utils.data.RandomSampler(data, num_samples=count)
    for images, _ in torch.utils.data.DataLoader(data, 32, sampler=sampler, num_workers=cores):
        images.float().div_(127.5).sub_(1)


def run(*command):
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    torch.set_num_threads(1)
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        began = time.perf_counter()
        used = sum(os.times()[:4])
        {"make": make, "first_pass": first_pass, "feed": feed, "run": run}[name](*arguments)
        print(json.dumps({"seconds": time.perf_counter() - began, "processor": sum(os.times()[:4]) - used}), flush=True)
