"""Compares divco.losses with the papers' formulas, and with the values that DivCo.Losses is tested against too."""

import math
import pathlib

import pytest
import torch
from divco import losses, metrics
from safetensors.torch import load_file
from torch import nn
from torch.nn import functional as F
from torch.testing import assert_close

GOLDEN = pathlib.Path(__file__).parents[1] / "DivCo.Training.Tests/Golden/Published/classes-norm-none.safetensors"


class AuthorsNetworks:
    """The DCGAN of the golden values. The README beside their file describes the tensors."""

    def __init__(self, tensors):
        self.tensors = tensors

    def layer(self, name):
        return [self.tensors[f"weights.{name}.{part}"].requires_grad_() for part in ("weight", "bias")]

    def generate(self, latents, labels):
        x = torch.cat([latents, labels], 1)[:, :, None, None]
        x = F.conv_transpose2d(x, *self.layer("generator.layer1"))
        for number in (2, 3, 4):
            x = F.conv_transpose2d(x.relu(), *self.layer(f"generator.layer{number}"), 2, 1)
        return x.tanh()

    def judge(self, images, labels):
        x = torch.cat([images, labels[:, :, None, None].expand(-1, -1, 32, 32)], 1)
        for number in (1, 2, 3):
            x = F.leaky_relu(F.conv2d(x, *self.layer(f"discriminator.layer{number}"), 2, 1), 0.2)
        return [F.conv2d(x, *self.layer(f"discriminator.{head}")) for head in ("layer4", "encoder_head")]


class Translator(nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = nn.Conv2d(1 + 2, 1, 3, padding=1)

    def forward(self, latents, images):
        return self.layer(torch.cat([images, latents[:, :, None, None].expand(-1, -1, 4, 4)], 1)).tanh()


def compute_equation_3(features_of, images, latents, tau):
    """Returns DivCo's loss, one image at a time. `latents` is [query, positive and negatives, images, 2]."""
    total = 0
    for image, own in zip(images.split(1), latents.unbind(1)):
        query, *others = (features_of(latent[None], image).flatten() for latent in own)
        scores = [torch.exp(query @ other / (query.norm() * other.norm() * tau)) for other in others]
        total -= torch.log(scores[0] / sum(scores))
    return total / len(images)


def create_waves(start, *axes):
    """Returns the sine of `start` plus a multiple of each index, in float64. An axis is a length and a factor."""
    angles = torch.meshgrid([factor * torch.arange(length).double() for length, factor in axes], indexing="ij")
    return torch.sin(start + sum(angles))


class TestLosses:
    def test_cosines_are_divided_by_the_temperature(self):
        loss = losses.Contrastive(tau=0.5, negatives=1).compare(torch.tensor([[2.0, 0], [3, 0], [0, 4]]))
        assert_close(loss, torch.tensor(math.log(1 + math.exp(-2))))

    def test_images_that_ignore_their_latents_have_the_loss_of_a_guess(self):
        loss = losses.Contrastive(every=2)(lambda z, y: y, torch.randn(5, 3), torch.randn(5, 7))
        assert_close(loss, torch.tensor(math.log(11)))

    @pytest.mark.parametrize(("query", "radius"), [(0.3, 0.5), (-2, 3), (0, 3), (6, 0.001)])
    def test_latents_are_distributed_as_with_rejection(self, query, radius):
        levels = torch.linspace(0, 1, 21)
        queries = torch.full([20_000], float(query))
        same, positives, negatives = losses.Contrastive(radius=radius, negatives=1).augment(queries).chunk(3)
        assert_close(same, queries)
        assert_close((positives.quantile(levels) - query) / radius, 2 * levels - 1, atol=0.03, rtol=0)
        assert (negatives - query).abs().min() > 0.999 * radius
        normal = torch.randn(2_000_000)
        accepted = normal[(normal - query).abs() >= radius]
        shares = (negatives[:, None] < accepted.quantile(levels)).float().mean(0)
        assert_close(shares, levels, atol=0.03, rtol=0)

    def test_features_in_half_precision_are_compared_in_float32(self):
        features = (1 + 0.05 * torch.randn(12, 16)).bfloat16()
        contrastive = losses.Contrastive(tau=0.01)
        assert_close(contrastive.compare(features), contrastive.compare(features.float()))

    def test_numbers_that_are_not_above_0_are_refused(self):
        with pytest.raises(ValueError, match="tau=0, negatives=0"):
            losses.Contrastive(tau=0, negatives=0)

    def test_the_loss_and_its_gradient_are_those_of_equation_3(self):
        generator = Translator()
        encoder = nn.Conv2d(1, 3, 3)
        images = torch.randn(5, 1, 4, 4)
        queries = torch.randn(5, 2)
        contrastive = losses.Contrastive(tau=0.1, radius=0.3, negatives=3, every=2)

        def features_of(latents, images):
            return encoder(generator(latents, images))

        torch.manual_seed(1)
        found = contrastive(features_of, queries, images)
        torch.manual_seed(1)
        latents = contrastive.augment(queries[::2]).unflatten(0, (5, 3))
        expected = compute_equation_3(features_of, images[::2], latents, 0.1)
        assert_close(found, expected)
        gradients = [torch.autograd.grad(loss, generator.layer.weight)[0] for loss in (found, expected)]
        assert_close(*gradients, rtol=1e-3, atol=1e-5)
        assert gradients[0].norm() > 1e-2

    def test_mode_seeking_is_the_inverse_slope_of_the_generator(self):
        one, other = torch.randn(2, 3, 1)
        assert_close(losses.mode_seeking(1 + 4 * one, 1 + 4 * other, one, other), torch.tensor(1 / 4.00001))


class TestAuthorsValues:
    """The authors add up the queries' losses, where we average them."""

    @pytest.mark.parametrize(
        ("queries", "negatives", "tau", "normalize", "total", "slope"),
        [
            (1, 10, 1, True, 1.879969707817, 0.262485136768),
            (1, 10, 0.1, True, 1.876467344198, 2.696116767465),
            (2, 10, 1, False, 3.624588189818, 3.399622877614),
            (3, 4, 0.07, True, 0.000950851858, 0.007556655496),
        ],
    )
    def test_the_contrastive_loss(self, queries, negatives, tau, normalize, total, slope):
        features = create_waves(0.2, (negatives + 2, 0.7), (queries, 0.5), (8, 0.3)).flatten(0, 1).requires_grad_()
        loss = queries * losses.Contrastive(tau, negatives=negatives, normalize=normalize).compare(features)
        loss.backward()
        assert [loss.item(), features.grad.norm().item()] == pytest.approx([total, slope], abs=1e-11)

    def test_mode_seeking(self):
        images, others = (create_waves(start, (2, 0.3), (3, 0.5), (4, 0.2), (4, 0.1)) for start in (0, 0.4))
        latents = [create_waves(start, (2, 0.9), (8, 1.1)) for start in (0, math.pi / 2)]
        loss = losses.mode_seeking(images, others.requires_grad_(), *latents)
        loss.backward()
        assert [loss.item(), others.grad.norm().item()] == pytest.approx([5.334151763683, 3.232658665347], abs=1e-11)

    def test_a_step_for_classes_has_their_loss_and_their_gradient(self):
        golden = load_file(GOLDEN)
        networks = AuthorsNetworks(golden)
        labels = golden["in.conditions"]
        augmented, second = golden["in.latents"].split([48, 4])
        contrastive = losses.Contrastive(normalize=False)
        contrastive.augment = lambda _: augmented

        def judge(latents, labels):
            return networks.judge(networks.generate(latents, labels), labels)

        contra = 4 * contrastive(lambda z, y: judge(z, y)[1], augmented[:4], labels)
        assert_close(contra, golden["loss1.loss_contra"][0], rtol=1e-6, atol=0)

        # They judge a query and a second latent for each condition. The file has the weight 0.5 for our loss.
        logits, _ = judge(torch.cat([augmented[:4], second]), labels.repeat(2, 1))
        total = F.softplus(-logits).mean() + contra / 2
        assert_close(total, golden["loss1.loss_g"][0], rtol=1e-6, atol=0)
        names = [name.partition(".")[2] for name in golden if name.startswith("gradient1.")]
        found = torch.autograd.grad(total, [golden[f"weights.{name}"] for name in names])
        expected = torch.cat([golden[f"gradient1.{name}"].flatten() for name in names])
        assert (torch.cat([one.flatten() for one in found]) - expected).norm() / expected.norm() < 1e-5


def test_ssim_does_not_depend_on_autocast():
    generated, real = 0.8 + 0.05 * torch.randn(2, 3, 1, 16, 16)
    with torch.autocast("cpu", torch.bfloat16):
        found = metrics.SSIM()(generated, real)
    assert_close(found, metrics.SSIM()(generated, real))
