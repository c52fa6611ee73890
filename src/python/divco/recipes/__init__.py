"""Training steps to use or to copy. docs/recipes.md describes them.

    from divco import models, recipes

    sweep = divco.run("pairs", step=recipes.SuperResolution(models.Upscaler(scale=2)))

Images are [rows, C, H, W] in [-1, 1]. A discriminator returns logits [rows, ...], or logits and features [rows, ...].
"""

from .classes import Classes
from .cycle import Cycle
from .flow_matching import FlowMatching
from .gan import Gan
from .pairs import Pairs
from .r3gan import R3GAN
from .stylegan2 import StyleGAN2
from .super_resolution import SuperResolution
from .tokenizer import Tokenizer
from .vocoder import Vocoder

__all__ = [
    "Classes",
    "Cycle",
    "FlowMatching",
    "Gan",
    "Pairs",
    "R3GAN",
    "StyleGAN2",
    "SuperResolution",
    "Tokenizer",
    "Vocoder",
]
