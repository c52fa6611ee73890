"""Trains the recipes and published GANs with divco and in plain PyTorch. PythonPackageTests runs each class; by hand:

PYTHONPATH=src/python python tests/python/test_recipes.py Recipes
"""

import tempfile
import unittest

import divco
import step_peer
import torch
from divco import losses, models, recipes
from divco.recipes import networks
from papers import acgan, biggan, cyclegan, dcgan, pix2pix, spade, stylegan2, wgan_gp

ROWS = 16


def draw_images(*names, channels=1, side=32):
    return {name: 2 * torch.rand(ROWS, channels, side, side) - 1 for name in names}


def draw_labelled(**shape):
    return draw_images("image", **shape) | {"label": torch.arange(ROWS) % 4}


def edges(generated, real):
    return (generated.diff() - real.diff()).square()


def create_classes():
    step = recipes.Classes(
        models.ResidualGenerator(4, 8, 1, 4),
        models.ProjectionDiscriminator(4, 8, 1, 4),
        4,
        losses={"edges": edges},
        contrastive=losses.Contrastive(tau=0.1, radius=0.1, negatives=2),
    )
    return step, draw_labelled(side=8)


def create_pairs():
    step = recipes.Pairs(
        models.ModulatedUNet(16, 1, 1, 4),
        models.PatchDiscriminator(1, 1, 4),
        latent_dim=8,
        losses={"seen": losses.Perceptual(spade.Stages())},
        contrastive=losses.Contrastive(tau=0.01, negatives=2, every=2),
    )
    return step, draw_images("input", "target", side=16)


def create_cycle():
    generators = [networks.Translator(1, 4, blocks=1) for _ in "ab"]
    discriminators = [models.PatchDiscriminator(1, 0, 4) for _ in "ab"]
    step = recipes.Cycle(*generators, *discriminators, (1, 16, 16), pool_size=3, identity=True, losses={"edges": edges})
    return step, draw_images("a", "b", side=16)


def create_diverse_cycle():
    generators = [models.ModulatedUNet(8, 1, 1, 4) for _ in "ab"]
    discriminators = [models.PatchDiscriminator(1, 0, 4) for _ in "ab"]
    contrastive = losses.Contrastive(tau=0.01, negatives=2)
    step = recipes.Cycle(*generators, *discriminators, (1, 8, 8), latent_dim=8, pool_size=0, contrastive=contrastive)
    return step, draw_images("a", "b", side=8)


def create_stylegan2():
    step = recipes.StyleGAN2(networks.StyleGenerator(4, 8, width=4), networks.StyleDiscriminator(4, 8, width=4), 4)
    step.ada.probability.fill_(0.5)
    step.ada.images = divco.number("ada_images", 320)
    return step, draw_labelled(channels=3, side=8)


def create_r3gan():
    step = recipes.R3GAN(networks.R3Generator(0, 8, 1, 16), networks.R3Discriminator(0, 8, 1, 16), gamma=10)
    return step, draw_images("image", side=8)


def create_super_resolution():
    step = recipes.SuperResolution(networks.Upscaler(2, 1, 4, blocks=1), models.PatchDiscriminator(1, 0, 4))
    return step, draw_images("input", side=8) | draw_images("target", side=16)


def create_tokenizer():
    step = recipes.Tokenizer(
        networks.Encoder(1, 4), networks.Decoder(1, 4), models.PatchDiscriminator(1, 0, 4), codes=16
    )
    return step, draw_images("image", side=16)


def write_rows(path, rows):
    divco.write_pack(path, [{name: tensor[row] for name, tensor in rows.items()} for row in range(ROWS)])


def save(create):
    """Writes the files that RecipeGpuTests trains."""
    torch.manual_seed(0)
    step, rows = create()
    write_rows("rows.pack", rows)
    divco.save_step(step, {name: tensor[:4] for name, tensor in rows.items()}, "recipe.step")


class Comparison(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(0)

    def compare(self, step, rows, steps=2):
        with tempfile.TemporaryDirectory() as folder:
            source = f"{folder}/rows.pack"
            write_rows(source, rows)
            errors, sensitivity = step_peer.compare(step, source, rows=rows, steps=steps, batch_size=8, workers=(2,))
        print(f"{self.id()}: {errors}; PyTorch's own sensitivity: {sensitivity}")
        for error, own in zip(errors, sensitivity):
            self.assertLess(error, max(1e-4, 10 * own))


class Recipes(Comparison):
    def test_classes(self):
        self.compare(*create_classes())

    def test_pairs(self):
        self.compare(*create_pairs())

    def test_cycle(self):
        self.compare(*create_cycle())

    def test_diverse_cycle(self):
        torch.manual_seed(1)  # with 0, the last bits of the weights change the gradients by 2%, which would hide errors
        self.compare(*create_diverse_cycle())

    def test_stylegan2(self):
        self.compare(*create_stylegan2(), steps=5)

    def test_r3gan(self):
        self.compare(*create_r3gan())

    def test_super_resolution(self):
        self.compare(*create_super_resolution())

    def test_tokenizer(self):
        self.compare(*create_tokenizer())


class Papers(Comparison):
    def test_acgan(self):
        self.compare(acgan.Step(), draw_labelled())

    def test_biggan(self):
        self.compare(biggan.Step(), draw_labelled())

    def test_cyclegan(self):
        self.compare(cyclegan.Step(), draw_images("a", "b"))

    def test_dcgan(self):
        self.compare(dcgan.Step(), draw_labelled())

    def test_pix2pix(self):
        self.compare(pix2pix.Step(), draw_images("input", "target"))

    def test_spade(self):
        self.compare(spade.Step(), draw_images("input", "target"))

    def test_stylegan2(self):
        self.compare(stylegan2.Step(), draw_labelled())

    def test_wgan_gp(self):
        self.compare(wgan_gp.Step(), draw_labelled())


if __name__ == "__main__":
    unittest.main()
