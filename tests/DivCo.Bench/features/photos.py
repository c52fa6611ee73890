"""Makes up a folder of photos."""

import pathlib

import numpy
import PIL.Image


def write_photos(count: int, classes: int, size: tuple[int, int]) -> str:
    """Writes blurred noise as JPEG files, in a folder for each class. Returns the path of the folder above those."""
    root = pathlib.Path("photos").resolve()
    generator = numpy.random.default_rng(0)
    for number in range(count):
        folder = root / str(number % classes)
        folder.mkdir(parents=True, exist_ok=True)
        noise = PIL.Image.fromarray(generator.integers(0, 256, (12, 16, 3), dtype=numpy.uint8))
        noise.resize(size).save(folder / f"{number}.jpg")
    return str(root)
