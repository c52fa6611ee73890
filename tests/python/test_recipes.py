"""Trains the recipes and published GANs with divco and in plain PyTorch."""

import divco
import plain_loop
import pytest
import step_peer
import torch
from divco import losses, models, recipes
from papers import acgan, biggan, cyclegan, dcgan, pix2pix, spade, stylegan2, wgan_gp
from torch.utils.data import StackDataset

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
        mode_seeking=True,
        r1=1,
        augment=True,
    )
    return step, draw_images("input", "target", side=16)


def create_cycle():
    generators = [models.Translator(1, 4, blocks=1) for _ in "ab"]
    discriminators = [models.PatchDiscriminator(1, 0, 4) for _ in "ab"]
    step = recipes.Cycle(*generators, *discriminators, pool_size=3, identity=True, losses={"edges": edges})
    return step, draw_images("a", "b", side=16)


def create_diverse_cycle():
    generators = [models.ModulatedUNet(8, 1, 1, 4) for _ in "ab"]
    discriminators = [models.PatchDiscriminator(1, 0, 4) for _ in "ab"]
    contrastive = losses.Contrastive(tau=0.01, negatives=2)
    step = recipes.Cycle(*generators, *discriminators, latent_dim=8, pool_size=0, contrastive=contrastive)
    return step, draw_images("a", "b", side=8)


def create_stylegan2():
    step = recipes.StyleGAN2(models.StyleGenerator(4, 8, width=4), models.StyleDiscriminator(4, 8, width=4), 4)
    step.ada.probability.fill_(0.5)
    step.ada.images = divco.number("ada_images", 320)
    return step, draw_labelled(channels=3, side=8)


def create_r3gan():
    step = recipes.R3GAN(models.R3Generator(0, 8, 1, 16), models.R3Discriminator(0, 8, 1, 16), gamma=10)
    return step, draw_images("image", side=8)


def create_super_resolution():
    step = recipes.SuperResolution(models.Upscaler(2, 1, 4, blocks=1), models.PatchDiscriminator(1, 0, 4))
    return step, draw_images("input", side=8) | draw_images("target", side=16)


def create_tokenizer():
    step = recipes.Tokenizer(models.Encoder(1, 4), models.Decoder(1, 4), models.PatchDiscriminator(1, 0, 4), codes=16)
    return step, draw_images("image", side=16)


def create_flow_matching():
    return recipes.FlowMatching(models.FlowUNet(4, 1, 8, levels=2), 4, sampling_steps=2), draw_labelled(side=10)


def create_vocoder():
    networks = models.WaveGenerator(8, 16, (4, 4)), models.PeriodDiscriminator(2, (2, 3))
    step = recipes.Vocoder(*networks, sample_rate=8000, bands=8, window=64, hop=16, losses={"edges": edges})
    return step, {"wave": torch.rand(ROWS, 1, 250) - 0.5}


RECIPES = [
    create_classes,
    create_pairs,
    create_cycle,
    create_diverse_cycle,
    create_stylegan2,
    create_r3gan,
    create_super_resolution,
    create_tokenizer,
    create_flow_matching,
    create_vocoder,
]


def paper(module, draw, *names):
    def create():
        return module.Step(), draw(*names)

    create.__name__ = module.__name__.removeprefix("papers.")
    return create


PAPERS = [
    *(paper(module, draw_labelled) for module in (acgan, biggan, dcgan, stylegan2, wgan_gp)),
    *(paper(module, draw_images, "input", "target") for module in (pix2pix, spade)),
    paper(cyclegan, draw_images, "a", "b"),
]


@pytest.mark.long
class TestComparison:
    def assert_close(self, found):
        print(f"{found.errors}; sensitivity: {found.sensitivity}")
        for error, own in zip(found.errors, found.sensitivity):
            assert error < max(1e-4, 10 * own)

    @pytest.mark.usefixtures("unchecked_rows")
    @pytest.mark.parametrize("create", [one for one in RECIPES + PAPERS if one is not create_flow_matching])
    def test_it_trains_as_in_pytorch(self, create):
        _, rows = create()

        def create_with_rows():
            step, _ = create()
            step.load_data = lambda: StackDataset(**rows)
            return step

        steps = 5 if create is create_stylegan2 else 2  # ADA adapts in the fourth
        self.assert_close(step_peer.compare_in_process(create_with_rows, steps))

    def test_so_does_a_recipe_with_a_warmup_in_the_program(self):
        _, rows = create_flow_matching()
        settings = {"batch_size": 8, "workers": (2,), "goal": "loss_g"}
        found = step_peer.compare(lambda: create_flow_matching()[0], StackDataset(**rows), rows=rows, **settings)
        self.assert_close(found)


class TestDevices:
    """Steps must create their tensors on the batch's device. Here, all others land on the device meta."""

    @pytest.mark.parametrize("create", RECIPES + PAPERS)
    def test_no_tensor_is_on_the_default_device(self, create):
        step, rows = create()
        batch = {name: tensor[:4] for name, tensor in rows.items()} | {"step": torch.tensor(0.0)}
        loop = plain_loop.Loop(step, steps=1, shards=1)
        with torch.device("meta"):
            results = [getattr(step, update)(dict(batch)) for update in loop.updates]
            with torch.no_grad():
                results += [getattr(step, after)(batch["step"]) for after in loop.afters]
                sample = step.sample(batch) if hasattr(step, "sample") else {}
                results += [sample, step.measure(batch, sample) if hasattr(step, "measure") else {}]
        assert not any(tensor.is_meta for tensor in plain_loop.flatten(results) if tensor is not None)
        assert all(len(tensor) == 4 for tensor in sample.values())
