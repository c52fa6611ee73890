"""Writes a small part of Fashion-MNIST as a folder of images, for claim."""

import collections
import gzip
import os
import pathlib
import struct
import sys
import zlib

# For each split: the prefix of its files in Fashion-MNIST, and the number of images to take from each class.
SPLITS = {"train": ("train", 20), "val": ("t10k", 100)}
SIZE = 28
MARGIN = 2


def write(folder):
    """Writes the first images of each class to folder/train/CLASS and folder/val/CLASS.

    Does nothing if the folder exists.
    """
    if folder.exists():
        return
    unfinished = folder.with_suffix(".unfinished")
    for split, (prefix, wanted) in SPLITS.items():
        labels = read(f"{prefix}-labels-idx1-ubyte")[8:]
        pixels = read(f"{prefix}-images-idx3-ubyte")[16:]
        counts = collections.Counter()
        for i, label in enumerate(labels):
            counts[label] += 1
            if counts[label] <= wanted:
                file = unfinished / split / str(label) / f"{i}.png"
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(png(pixels[i * SIZE * SIZE : (i + 1) * SIZE * SIZE]))
    unfinished.rename(folder)


def read(name):
    """Returns the content of a file of Fashion-MNIST. Looks in the same places as divco."""
    data = pathlib.Path(os.environ.get("DIVCO_DATA") or "/usr/share/datasets")
    for folder in (data / "fashion-mnist", data):
        if (folder / name).exists():
            return (folder / name).read_bytes()
        if (folder / f"{name}.gz").exists():
            return gzip.decompress((folder / f"{name}.gz").read_bytes())
    sys.exit(
        f"there is no {name}.gz in {data / 'fashion-mnist'}; install Debian's package dataset-fashion-mnist, "
        "or set DIVCO_DATA to a folder that contains fashion-mnist"
    )


def png(pixels):
    """Returns the PNG file of a grey image, with a black margin that makes it 32 x 32 pixels."""
    size = SIZE + 2 * MARGIN
    rows = [bytes(MARGIN) + pixels[y * SIZE : (y + 1) * SIZE] + bytes(MARGIN) for y in range(SIZE)]
    rows = [bytes(size)] * MARGIN + rows + [bytes(size)] * MARGIN
    chunks = [
        b"IHDR" + struct.pack(">IIBBBBB", size, size, 8, 0, 0, 0, 0),
        b"IDAT" + zlib.compress(b"".join(b"\0" + row for row in rows)),
        b"IEND",
    ]
    return b"\x89PNG\r\n\x1a\n" + b"".join(
        struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk)) for chunk in chunks
    )
