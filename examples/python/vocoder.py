"""Trains a vocoder on a folder of WAV files with 16 bits, one channel and one sample rate.

    python vocoder.py speech [STEPS]

It writes the held-out clips, made from their spectrograms, into the folder vocoded.
"""

import pathlib
import sys
import wave

import divco
import torch
from divco import models, recipes

CROP = 4096


def create_step(sample_rate):
    return recipes.Vocoder(models.WaveGenerator(), models.PeriodDiscriminator(), sample_rate=sample_rate)


def read_clip(path):
    """Returns a row with the file's name and its wave. Short clips are filled with silence."""
    with wave.open(str(path)) as file:
        content = file.readframes(file.getnframes()).ljust(2 * CROP, b"\0")
    return {"wave": torch.frombuffer(bytearray(content), dtype=torch.int16)[None] / 32768, "file": path.name}


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    paths = sorted(pathlib.Path(sys.argv[1]).glob("*.wav"))
    steps = int(sys.argv[2]) if sys.argv[2:] else 10_000
    with wave.open(str(paths[0])) as first:
        arguments = {"sample_rate": first.getframerate()}
    divco.write_tensor_pack("clips", [read_clip(path) for path in paths], crop={"wave": CROP}, held_out=10)
    sweep = divco.run("clips", step=create_step, arguments=arguments, steps=steps, batch_size=8)
    sweep.generate("vocoded", condition="all")
