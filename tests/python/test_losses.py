"""Tests divco.losses and the parts of the recipes in plain PyTorch. PythonPackageTests runs each class; by hand:

PYTHONPATH=src/python python tests/python/test_losses.py
"""

import math
import pathlib
import unittest

import torch
from divco import losses, recipes
from divco.recipes import augmentation
from divco.recipes.cycle import ImagePool
from divco.recipes.tokenizer import Codebook
from papers import cyclegan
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

    def judge(self, latents, labels, head):
        labels = labels[:, :, None, None]
        x = F.conv_transpose2d(torch.cat([latents[:, :, None, None], labels], 1), *self.layer("generator.layer1"))
        for number in (2, 3, 4):
            x = F.conv_transpose2d(x.relu(), *self.layer(f"generator.layer{number}"), 2, 1)
        x = torch.cat([x.tanh(), labels.expand(-1, -1, 32, 32)], 1)
        for number in (1, 2, 3):
            x = F.leaky_relu(F.conv2d(x, *self.layer(f"discriminator.layer{number}"), 2, 1), 0.2)
        return F.conv2d(x, *self.layer(f"discriminator.{head}"))


class Seeded(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(0)


class Losses(Seeded):
    def test_the_contrastive_loss_and_its_gradient_are_the_authors(self):
        golden = load_file(GOLDEN)
        networks = AuthorsNetworks(golden)
        labels = golden["in.conditions"]
        augmented, second = golden["in.latents"].split([48, 4])
        contrastive = losses.Contrastive(normalize=False)
        contrastive.augment = lambda _: augmented
        contra = contrastive(lambda z, y: networks.judge(z, y, "encoder_head"), augmented[:4], labels).sum()
        logits = networks.judge(torch.cat([augmented[:4], second]), labels.repeat(2, 1), "layer4")
        (losses.Adversarial("bce").generator(logits).mean() + 0.5 * contra).backward()

        assert_close(contra, golden["loss1.loss_contra"][0], rtol=1e-6, atol=0)
        names = [name for name in golden if name.startswith("gradient1.")]
        expected = torch.cat([golden[name].flatten() for name in names])
        found = torch.cat([golden[name.replace("gradient1", "weights")].grad.flatten() for name in names])
        self.assertLess((found - expected).norm() / expected.norm(), 1e-5)

    def test_cosines_are_divided_by_the_temperature(self):
        loss = losses.Contrastive(tau=0.5, negatives=1).compare(torch.tensor([[2.0, 0], [3, 0], [0, 4]]))
        assert_close(loss, torch.tensor([math.log(1 + math.exp(-2))]))

    def test_images_that_ignore_their_latents_have_the_loss_of_a_guess(self):
        loss = losses.Contrastive(every=2)(lambda z, y: y, torch.randn(5, 3), torch.randn(5, 7))
        assert_close(loss, torch.full([3], math.log(11)))

    def test_latents_are_distributed_as_with_rejection(self):
        levels = torch.linspace(0, 1, 21)
        for query, radius in (0.3, 0.5), (-2, 3), (0, 3), (6, 0.001):
            with self.subTest(query=query, radius=radius):
                queries = torch.full([20_000], float(query))
                same, positives, negatives = losses.Contrastive(radius=radius, negatives=1).augment(queries).chunk(3)
                assert_close(same, queries)
                assert_close((positives.quantile(levels) - query) / radius, 2 * levels - 1, atol=0.03, rtol=0)
                self.assertGreater((negatives - query).abs().min(), 0.999 * radius)
                normal = torch.randn(2_000_000)
                accepted = normal[(normal - query).abs() >= radius]
                shares = (negatives[:, None] < accepted.quantile(levels)).float().mean(0)
                assert_close(shares, levels, atol=0.03, rtol=0)

    def test_adversarial_losses(self):
        expected = {"bce": [0.126928, 2.126928, 0.126928], "hinge": [0.0, 3.0, -2.0], "lsgan": [1.0, 4.0, 1.0]}
        for form, values in expected.items():
            loss = losses.Adversarial(form)
            found = [one(torch.tensor(2.0)) for one in (loss.real, loss.fake, loss.generator)]
            assert_close(torch.stack(found), torch.tensor(values))

    def test_distances_of_features(self):
        x = torch.ones(2, 3)
        assert_close(losses.FeatureMatching()([[x, 2 * x, 9 * x]], [[-x, x, x]]), torch.full([2], 3.0))
        perceptual = losses.Perceptual(nn.Identity(), [0.25, 1])
        assert_close(perceptual([x, 2 * x], [-x, x]), torch.full([2], 1.5))

    def test_the_default_perceptual_network_computes_what_onnx_runtime_computes_with_the_original_file(self):
        perceptual = losses.Perceptual()
        image = (torch.arange(3 * 224 * 224) % 251 / 125 - 1).view(1, 3, 224, 224)
        found = torch.stack([maps[0, :, 2, 3].mean() for maps in perceptual.network(image)])
        assert_close(found, torch.tensor([2.91595, 0.97038, 0.55818]), atol=2e-5, rtol=0)
        grey = torch.rand(2, 1, 32, 32)
        assert_close(perceptual(grey, grey.expand(-1, 3, -1, -1)), torch.zeros(2))


class RecipeParts(Seeded):
    def test_the_cycle_recipe_has_the_losses_of_the_paper(self):
        paper = cyclegan.Step()
        recipe = recipes.Cycle(paper.G, paper.F, paper.D_X, paper.D_Y, (1, 32, 32), identity=True)
        batch = {domain: torch.randn(2, 1, 32, 32) for domain in "ab"}
        assert_close(recipe.g(batch), paper.g(batch))
        assert_close(sum(recipe.weights[name] * term for name, term in recipe.d(batch).items()), paper.d(batch))

    def test_a_pool_fills_and_then_swaps_half_of_the_images(self):
        pool = ImagePool(5, (1, 1, 1))
        swaps = 0
        batches = torch.arange(1.0, 601).view(-1, 3, 1, 1, 1)
        for new in batches[:2]:
            assert_close(pool(new), new)
        self.assertEqual(pool.images.flatten().tolist(), [1, 2, 3, 4, 5])
        for new in batches[2:]:
            before = pool.images.clone()
            shown = pool(new)
            is_replaced = pool.images != before
            self.assertEqual(set(shown[shown != new].tolist()), set(before[is_replaced].tolist()))
            self.assertLessEqual(set(pool.images[is_replaced].tolist()), set(new[shown != new].tolist()))
            swaps += int((shown != new).sum())
        self.assertAlmostEqual(swaps, 300, delta=40)

    def test_warp_is_grid_sample(self):
        images = torch.randn(2, 3, 5, 7)
        grid = 3 * torch.randn(2, 5, 7, 2)
        x, y = (grid[:, None] + 1).unbind(-1)
        expected = F.grid_sample(images, grid, padding_mode="reflection", align_corners=True)
        assert_close(augmentation.warp(images, 3 * x, 2 * y), expected)

    def test_the_probability_decides_how_many_images_change(self):
        images = torch.randn(2000, 3, 8, 12)

        # Mirroring, quarter turns, whole shifts and luma flips may draw the identity. The eight others never do.
        for p in 0.0, 0.1, 1.0:
            expected = (1 - p / 2) ** 2 * (1 - 3 * p / 4) * (1 - 5 * p / 6) * (1 - p) ** 8
            changes = (augmentation.augment(images, torch.tensor(p)) - images).abs().amax((1, 2, 3))
            self.assertAlmostEqual(float((changes < 1e-5).float().mean()), expected, delta=0.03)

    def test_the_probability_follows_the_signs_of_the_logits(self):
        ada = augmentation.AdaptiveAugmentation()
        found = []
        for step, positive in enumerate([9] * 4 + [7] * 8):
            ada.observe(positive - 0.5 - torch.arange(10))
            ada.adapt(torch.tensor(float(step)))
            found.append(round(500_000 * float(ada.probability)))
        self.assertEqual(found, [0] * 3 + [40] * 4 + [0] * 5)

    def test_styles_switch_once_in_nine_of_ten_rows(self):
        step = recipes.StyleGAN2(recipes.networks.StyleGenerator(), None)
        switches = step.mix_styles({"image": torch.zeros(2000)}).diff(dim=1).any(2)
        self.assertEqual(switches.sum(1).max(), 1)
        assert_close(switches.float().mean(0), torch.full([3], 0.3), atol=0.04, rtol=0)

    def test_the_path_length_of_a_scaling_is_its_factor(self):
        generator = nn.Module()
        generator.mapping = lambda latents, _: latents.view(len(latents), 4, -1).requires_grad_()
        generator.synthesis = lambda styles: 3 * styles.view(-1, 4, 32, 32)
        step = recipes.StyleGAN2(generator, None, latent_dim=4 * 32 * 32)
        loss = step.path_length({"image": torch.zeros(64)}).detach().mean()
        assert_close([float(step.mean_length), float(loss)], [0.03, 8 * 2 * 2.97**2], rtol=0.02, atol=0)

    def test_codes_find_clusters_and_idle_ones_restart(self):
        codebook = Codebook(4, 4, patience=5)
        codebook.mean_sums.fill_(-1)
        self.assertEqual(codebook.measure_use()["codebook_use"], 0)
        for _ in range(400):
            vectors = torch.eye(4).repeat(8, 1) + 0.01 * torch.randn(32, 4)
            codebook.observe(vectors, codebook.find_nearest(vectors))
            codebook.refresh()
        self.assertEqual(codebook.measure_use()["codebook_use"], 1)
        tokens = codebook.find_nearest(vectors)
        centres = F.normalize(torch.zeros(4, 4).index_add(0, tokens, vectors))
        assert_close(codebook(tokens), centres[tokens], atol=0.05, rtol=0)

    def test_mistakes_are_refused(self):
        self.assertRaisesRegex(ValueError, "l1", recipes.Pairs, None, None, losses={"l1": F.l1_loss})
        self.assertRaisesRegex(ValueError, "latent_dim", recipes.Pairs, None, None, contrastive=losses.Contrastive())
        self.assertRaisesRegex(ValueError, "tau=0, negatives=0", losses.Contrastive, tau=0, negatives=0)
        images = torch.zeros(2, 1, 4, 4)
        two_scales = recipes.SuperResolution(nn.Identity(), lambda x: [x, F.avg_pool2d(x, 2)])
        self.assertRaisesRegex(ValueError, "scales", two_scales.d, {"input": images, "target": images})


if __name__ == "__main__":
    unittest.main()
