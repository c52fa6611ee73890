"""A judge for docs/scripts/judge.py: the first blocks of the MobileNetV2 in the npm package nsfwjs.

    npm pack nsfwjs@4.3.0 && tar xzf nsfwjs-4.3.0.tgz
    docs/scripts/judge.py results/cifar-* --network docs/scripts/mobilenet.py:load --real cifar/test

Needs torch and Node.js.
"""

import base64
import json
import math
import pathlib
import subprocess

import torch
from torch import nn
from torch.nn.functional import interpolate

SIZE = (96, 96)
HALVING_BLOCKS = (1, 3, 6)
WHOLE_BLOCKS = 12


class MobileNet(nn.Module):
    """Returns the means of the 576 maps that block 13 begins with, for images [rows, 3, H, W] in [-1, 1]."""

    def __init__(self, weights):
        super().__init__()
        self.layers = nn.Sequential(
            create_layer(weights, "Conv1", stride=2, norm="bn_Conv1"),
            create_layer(weights, "expanded_conv_depthwise"),
            create_layer(weights, "expanded_conv_project"),
            *(Block(weights, number) for number in range(1, WHOLE_BLOCKS + 1)),
            create_layer(weights, f"block_{WHOLE_BLOCKS + 1}_expand"),
        )

    def forward(self, images):
        return self.layers(interpolate(images, SIZE, mode="bilinear")).mean((2, 3))


class Block(nn.Module):
    """An inverted residual block (Sandler et al., CVPR 2018)."""

    def __init__(self, weights, number):
        super().__init__()
        self.layers = nn.Sequential(
            create_layer(weights, f"block_{number}_expand"),
            create_layer(weights, f"block_{number}_depthwise", stride=2 if number in HALVING_BLOCKS else 1),
            create_layer(weights, f"block_{number}_project"),
        )

    def forward(self, x):
        y = self.layers(x)
        return x + y if x.shape == y.shape else y


def create_layer(weights, name, stride=1, norm=None):
    """Returns a convolution of Keras, with its padding, its batch norm and its activation."""
    if name.endswith("depthwise"):
        kernel = weights[f"{name}/depthwise_kernel"].permute(2, 3, 0, 1)
        groups = len(kernel)
    else:
        kernel = weights[f"{name}/kernel"].permute(3, 2, 0, 1)
        groups = 1
    outputs, inputs, side, _ = kernel.shape
    padding = (0, 1, 0, 1) if stride == 2 else side // 2
    convolution = nn.Conv2d(inputs * groups, outputs, side, stride, groups=groups, bias=False)
    convolution.load_state_dict({"weight": kernel})

    names = {"weight": "gamma", "bias": "beta", "running_mean": "moving_mean", "running_var": "moving_variance"}
    prefix = norm or f"{name}_BN"
    batch_norm = nn.BatchNorm2d(outputs, eps=1e-3)
    batch_norm.load_state_dict({ours: weights[f"{prefix}/{theirs}"] for ours, theirs in names.items()})
    activation = nn.Identity() if name.endswith("project") else nn.ReLU6()
    return nn.Sequential(nn.ZeroPad2d(padding), convolution, batch_norm, activation)


def read_weights(folder):
    """Returns the tensors of a TensorFlow.js model by their names. Each value is stored in one byte."""
    (manifest,) = read_module(folder / "model.min.js")["weightsManifest"]
    content = bytearray(base64.b64decode(read_module(folder / "group1-shard1of1.min.js")))
    entries = manifest["weights"]
    parts = torch.frombuffer(content, dtype=torch.uint8).split([math.prod(entry["shape"]) for entry in entries])
    return {
        entry["name"]: part.view(entry["shape"]) * entry["quantization"]["scale"] + entry["quantization"]["min"]
        for entry, part in zip(entries, parts)
    }


def read_module(file):
    """Returns the value that a JavaScript module exports."""
    program = "console.log(JSON.stringify(require(process.argv[1])))"
    return json.loads(subprocess.check_output(["node", "--eval", program, file.resolve()]))


def load(package="package"):
    """Returns the network, with the weights in the unpacked npm package."""
    return MobileNet(read_weights(pathlib.Path(package, "dist/models/mobilenet_v2")))
