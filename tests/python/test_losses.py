"""Tests divco.losses and the parts of the recipes in plain PyTorch."""

import math
import pathlib
import random
from unittest import mock

import pytest
import torch
from divco import losses, metrics, models, recipes
from divco.recipes import augmentation
from divco.recipes.cycle import ImagePool
from divco.recipes.tokenizer import Codebook
from divco.recipes.vocoder import MelSpectrogram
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


class TestLosses:
    def test_cosines_are_divided_by_the_temperature(self):
        loss = losses.Contrastive(tau=0.5, negatives=1).compare(torch.tensor([[2.0, 0], [3, 0], [0, 4]]))
        assert_close(loss, torch.tensor([math.log(1 + math.exp(-2))]))

    def test_images_that_ignore_their_latents_have_the_loss_of_a_guess(self):
        loss = losses.Contrastive(every=2)(lambda z, y: y, torch.randn(5, 3), torch.randn(5, 7))
        assert_close(loss, torch.full([3], math.log(11)))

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

    def test_frozen_networks_stay_in_evaluation_mode(self):
        norms = [nn.BatchNorm2d(1) for _ in range(4)]
        options = {"encoder": norms[0], "projection": norms[1], "losses": {"own": norms[2]}}
        step = recipes.Classes(nn.Identity(), nn.Identity(), 1, contrastive=losses.Contrastive(), **options)
        step.perceptual = losses.Perceptual(norms[3])
        assert not any(norm.training for norm in norms)
        step.train()
        assert not any(norm.training for norm in norms)

    @pytest.mark.slow  # the build extracts the network's weights
    def test_the_default_perceptual_network_computes_what_onnx_runtime_computes_with_the_original_file(self):
        perceptual = losses.Perceptual()
        image = (torch.arange(3 * 224 * 224) % 251 / 125 - 1).view(1, 3, 224, 224)
        found = torch.stack([maps[0, :, 2, 3].mean() for maps in perceptual.network(image)])
        assert_close(found, torch.tensor([2.91595, 0.97038, 0.55818]), atol=2e-5, rtol=0)
        grey = torch.rand(2, 1, 32, 32)
        assert_close(perceptual(grey, grey.expand(-1, 3, -1, -1)), torch.zeros(2))


class Translator(nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = nn.Conv2d(1 + 2, 1, 3, padding=1)

    def forward(self, images, latents):
        return self.layer(torch.cat([images, latents[:, :, None, None].expand(-1, -1, 4, 4)], 1)).tanh()


class Critic(nn.Module):
    def __init__(self, channels):
        super().__init__()
        self.first = nn.Conv2d(channels, 3, 3)
        self.last = nn.Conv2d(3, 1, 2)

    def describe(self, *images):
        return self.first(torch.cat(images, 1)).tanh()

    def forward(self, *images):
        return self.last(self.describe(*images))


def compute_equation_3(generator, describe, images, latents, tau):
    """Returns DivCo's loss, one image at a time. `latents` is [query, positive and negatives, images, 2]."""
    total = 0
    for image, own in zip(images.split(1), latents.unbind(1)):
        query, *others = (describe(generator(image, latent[None]), image).flatten() for latent in own)
        scores = [torch.exp(query @ other / (query.norm() * other.norm() * tau)) for other in others]
        total -= torch.log(scores[0] / sum(scores))
    return total / len(images)


class TestTerms:
    """Compares the recipes' terms and gradients with the authors' values, or with the formulas of the papers."""

    @pytest.fixture(autouse=True)
    def images(self):
        self.inputs, self.targets = torch.randn(2, 3, 1, 4, 4)
        self.pair = {"input": self.inputs, "target": self.targets}

    def spy(self, step):
        """Returns a list that gets the latents of each contrastive term."""
        drawn = []
        augment = step.contrastive.augment

        def note(queries):
            latents = augment(queries)
            drawn.append(latents.unflatten(0, (-1, len(queries))))
            return latents

        step.contrastive.augment = note
        return drawn

    def assert_same_term(self, found, expected, network):
        assert_close(found.mean(), expected)
        gradients = [torch.autograd.grad(term.mean(), list(network.parameters())) for term in (found, expected)]
        assert_close(*gradients, rtol=1e-3, atol=1e-5)
        assert gradients[0][0].norm() > 1e-2

    def test_classes_has_the_losses_and_gradients_of_the_authors(self):
        golden = load_file(GOLDEN)
        networks = AuthorsNetworks(golden)
        calls = {"G": lambda _, *inputs: networks.generate(*inputs), "D": lambda _, *inputs: networks.judge(*inputs)}
        augmented, second = golden["in.latents"].split([48, 4])
        contrastive = losses.Contrastive(normalize=False, every=2)
        contrastive.augment = lambda queries: torch.cat([queries, augmented[4:]])
        classes = golden["in.conditions"].shape[1]
        options = {"latent_dim": 16, "adversarial": "bce", "contrastive": contrastive, "calls": calls}
        step = recipes.Classes(nn.Module(), nn.Module(), classes, **options)

        # The authors judge a query and a second latent for each of four conditions. That's a batch of eight here.
        latents = torch.stack([augmented[:4], second], 1).flatten(0, 1)
        rows = {"image": golden["in.reals"], "label": golden["in.conditions"].argmax(1)}
        batch = {name: tensor.repeat_interleave(2, 0) for name, tensor in rows.items()}
        with mock.patch("torch.randn", return_value=latents):
            d = step.d(batch)
            g = step.g(batch)

        # They add up the queries. The file has the weight 0.5 for that term.
        assert_close(g["contra"].sum(), golden["loss1.loss_contra"][0], rtol=1e-6, atol=0)
        totals = {"d": d["real"].mean() + d["fake"].mean(), "g": g["adv"].mean() + g["contra"].sum() / 2}
        for update, (name, total) in enumerate(totals.items()):
            assert_close(total, golden[f"loss{update}.loss_{name}"][0], rtol=1e-6, atol=0)
            names = [name.partition(".")[2] for name in golden if name.startswith(f"gradient{update}.")]
            found = torch.autograd.grad(total, [golden[f"weights.{name}"] for name in names])
            expected = torch.cat([golden[f"gradient{update}.{name}"].flatten() for name in names])
            assert (torch.cat([one.flatten() for one in found]) - expected).norm() / expected.norm() < 1e-5

    def test_pairs_compare_the_input_of_a_named_layer(self):
        contrastive = losses.Contrastive(tau=0.1, radius=0.3, negatives=3, every=1)
        step = recipes.Pairs(Translator(), Critic(2), latent_dim=2, contrastive=contrastive, features="last")
        drawn = self.spy(step)
        found = step.g(self.pair)["contra"]
        self.assert_same_term(found, compute_equation_3(step.G, step.D.describe, self.inputs, drawn[0], 0.1), step.G)

    def test_features_that_ignore_the_image_are_refused(self):
        class Conditioned(nn.Module):
            def __init__(self):
                super().__init__()
                self.embed = nn.Conv2d(1, 1, 1)

            def forward(self, *images):
                condition = next(image for image in images if not image.requires_grad)
                return self.embed(condition) * sum(images)

        options = {"latent_dim": 2, "contrastive": losses.Contrastive(negatives=3, every=1)}
        step = recipes.Pairs(Translator(), Conditioned(), features="embed", **options)
        with pytest.raises(ValueError, match="features: .*'embed' have no gradient"):
            step.g(self.pair)

    def test_pairs_compare_the_results_of_an_encoder_in_evaluation(self):
        encoder = nn.Sequential(nn.Conv2d(1, 3, 3), nn.Dropout())
        contrastive = losses.Contrastive(tau=0.1, negatives=3, every=1)
        step = recipes.Pairs(Translator(), Critic(2), latent_dim=2, contrastive=contrastive, encoder=encoder).train()
        drawn = self.spy(step)
        found = step.g(self.pair)["contra"]
        expected = compute_equation_3(step.G, lambda image, _: encoder[0](image), self.inputs, drawn[0], 0.1)
        self.assert_same_term(found, expected, step.G)

    def test_two_domains_add_the_terms_of_both_directions(self):
        there, back, for_a, for_b = Translator(), Translator(), Critic(1), Critic(1)
        options = {
            "latent_dim": 2,
            "contrastive": losses.Contrastive(tau=0.1, negatives=3, every=1),
            "features": "last",
        }
        step = recipes.Cycle(there, back, for_a, for_b, **options)
        drawn = self.spy(step)
        found = step.g({"a": self.inputs, "b": self.targets})["contra"]
        to_b = compute_equation_3(there, lambda image, _: for_b.describe(image), self.inputs, drawn[0], 0.1)
        to_a = compute_equation_3(back, lambda image, _: for_a.describe(image), self.targets, drawn[1], 0.1)
        self.assert_same_term(found, to_b + to_a, step.G)

    def test_a_projection_comes_before_the_comparison(self):
        projection = nn.Linear(3 * 2 * 2, 5)
        options = {
            "latent_dim": 2,
            "contrastive": losses.Contrastive(tau=0.1, negatives=3, every=1),
            "features": "last",
        }
        step = recipes.Pairs(Translator(), Critic(2), projection=projection, **options)
        drawn = self.spy(step)
        found = step.g(self.pair)["contra"]

        def describe(*images):
            return projection(step.D.describe(*images).flatten(1))

        self.assert_same_term(found, compute_equation_3(step.G, describe, self.inputs, drawn[0], 0.1), step.G)

    def test_each_domain_has_its_own_head_for_latent_regression(self):
        there, back, for_a, for_b = Translator(), Translator(), Critic(1), Critic(1)
        heads = [nn.Linear(3 * 2 * 2, 2) for _ in "ab"]
        step = recipes.Cycle(there, back, for_a, for_b, latent_dim=2, latent_head=heads, features="last")
        latents = torch.randn(2, 3, 2)
        with mock.patch("torch.randn", side_effect=list(latents)):
            found = step.g({"a": self.inputs, "b": self.targets})["latent"]
        of_b = heads[1](for_b.describe(there(self.inputs, latents[0])).flatten(1))
        of_a = heads[0](for_a.describe(back(self.targets, latents[1])).flatten(1))
        expected = (of_b - latents[0]).abs().mean() + (of_a - latents[1]).abs().mean()
        self.assert_same_term(found, expected, nn.ModuleList([step.E, step.G]))

    def test_mode_seeking_is_the_inverse_slope_of_the_generator(self):
        calls = {"G": lambda _, inputs, latents: inputs + 4 * latents[:, :, None, None]}
        step = recipes.Pairs(nn.Module(), Critic(2), latent_dim=1, mode_seeking=True, calls=calls)
        assert_close(step.g(self.pair)["ms"], torch.tensor(1 / 4.00001))

    def test_r1_is_the_squared_slope_of_the_discriminator(self):
        calls = {"D": lambda _, images, inputs: 3 * images.sum((1, 2, 3))}
        step = recipes.Pairs(nn.Identity(), nn.Module(), r1=10, calls=calls)
        assert_close(step.loss_weights["r1"] * step.d(self.pair)["r1"], torch.full([3], 10 / 2 * 16 * 3**2))

    def test_diff_augment_moves_an_input_with_its_image_and_keeps_labels(self):
        inputs = torch.arange(1.0, 8 * 16 + 1).view(1, 1, 8, 16).repeat(500, 1, 1, 1)
        labels = torch.eye(500)
        images, moved, same = augmentation.diff_augment(torch.rand(500, 3, 8, 16), inputs, labels)
        assert same is labels
        assert torch.equal(images != 0, (moved != 0).expand_as(images))
        shifts = {int(shift) for shift in (moved - inputs)[moved != 0].unique()}
        assert shifts == {16 * down + right for down in range(-1, 2) for right in range(-2, 3)}


class Formula(nn.Module):
    def __init__(self, function):
        super().__init__()
        self.forward = function


class TestRecipeParts:
    def test_the_cycle_recipe_has_the_losses_of_the_paper(self):
        paper = cyclegan.Step()
        recipe = recipes.Cycle(paper.G, paper.F, paper.D_X, paper.D_Y, identity=True)
        batch = {domain: torch.randn(2, 1, 32, 32) for domain in "ab"}
        assert_close(recipe.g(batch), paper.g(batch))
        assert_close(sum(recipe.loss_weights[name] * term for name, term in recipe.d(batch).items()), paper.d(batch))

    def test_one_direction_of_a_sample_needs_only_its_generator_and_has_the_same_images(self):
        step = recipes.Cycle(Translator(), Translator(), None, None, latent_dim=2)
        batch = {domain: torch.randn(2, 1, 4, 4) for domain in "ab"}
        torch.manual_seed(1)
        both = step.sample(batch)
        step.G["a_to_b"] = nn.Module()
        torch.manual_seed(1)
        assert_close(step.sample(batch, names=["a"]), {"a": both["a"]}, rtol=0, atol=0)

    def test_a_pool_fills_and_then_swaps_half_of_the_images(self):
        random.seed(0)
        pool = ImagePool(6)
        swaps = 0
        batches = torch.arange(1.0, 601).view(-1, 3, 1, 1, 1)
        for new in batches[:2]:
            assert_close(pool(new), new)
        assert list(map(float, pool.images)) == [1, 2, 3, 4, 5, 6]
        for new in batches[2:]:
            before = list(pool.images)
            shown = pool(new)
            assert sorted([*shown, *pool.images]) == sorted([*new, *before])
            swaps += int((shown != new).sum())
        assert swaps == pytest.approx(300, abs=40)

    def test_ssim_does_not_depend_on_the_precision_of_the_trial(self):
        generated, real = 0.8 + 0.05 * torch.randn(2, 3, 1, 16, 16)
        with torch.autocast("cpu", torch.bfloat16):
            found = metrics.SSIM()(generated, real)
        assert_close(found, metrics.SSIM()(generated, real))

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
            assert float((changes < 1e-5).float().mean()) == pytest.approx(expected, abs=0.03)

    def test_the_probability_follows_the_signs_of_the_logits(self):
        ada = augmentation.AdaptiveAugmentation()
        found = []
        for step, positive in enumerate([9] * 4 + [7] * 8):
            ada.observe(positive - 0.5 - torch.arange(10))
            ada.adapt(torch.tensor(float(step)))
            found.append(round(500_000 * float(ada.probability)))
        assert found == [0] * 3 + [40] * 4 + [0] * 5

    def test_styles_switch_once_in_nine_of_ten_rows(self):
        step = recipes.StyleGAN2(models.StyleGenerator(), None)
        switches = step.mix_styles({"image": torch.zeros(2000)}).diff(dim=1).any(2)
        assert switches.sum(1).max() == 1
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
        assert codebook.measure_use()["codebook_use"] == 0
        for _ in range(400):
            vectors = torch.eye(4).repeat(8, 1) + 0.01 * torch.randn(32, 4)
            codebook.observe(vectors, codebook.find_nearest(vectors))
            codebook.refresh()
        assert codebook.measure_use()["codebook_use"] == 1
        tokens = codebook.find_nearest(vectors)
        centres = F.normalize(torch.zeros(4, 4).index_add(0, tokens, vectors))
        assert_close(codebook(tokens), centres[tokens], atol=0.05, rtol=0)

    def test_the_flow_to_one_image_has_no_loss_and_ends_there(self):
        image = torch.rand(1, 1, 4, 4)
        step = recipes.FlowMatching(Formula(lambda points, times: (image - points) / (1 - times[:, None, None, None])))
        batch = {"image": image.repeat(64, 1, 1, 1)}
        assert step.g(batch)["flow"] < 1e-8
        assert_close(step.sample(batch), batch)

    def test_guidance_multiplies_what_the_class_adds(self):
        seen = []

        def network(points, times, labels):
            seen.append(labels)
            ends = 0.1 + labels @ torch.tensor([0.2, -0.3])
            return (ends[:, None, None, None] - points) / (1 - times[:, None, None, None])

        step = recipes.FlowMatching(Formula(network), classes=2, guidance=3, label_dropout=0.25)
        batch = {"image": torch.zeros(2000, 1, 1, 1), "label": torch.arange(2000) % 2}
        step.g(batch)
        assert float(seen[0].sum(1).mean()) == pytest.approx(0.75, abs=0.04)
        assert_close(step.sample(batch)["image"].flatten(), torch.tensor([0.7, -0.8]).repeat(1000))

    def test_a_tone_is_in_its_mel_band_and_a_click_in_its_frame(self):
        mel = MelSpectrogram(16000, bands=80, window=1024, hop=256)
        highest = 2595 * math.log10(1 + 8000 / 700)
        for band in (10, 40, 75):
            hertz = 700 * (10 ** ((band + 1) / 81 * highest / 2595) - 1)
            tone = torch.sin(2 * math.pi * hertz * torch.arange(4000) / 16000)
            assert mel(tone[None, None])[0, :, 8].argmax() == band
        click = F.one_hot(torch.tensor([[5 * 256 + 128]]), 4000).float()
        assert mel(click).shape == (1, 80, 16)
        assert mel(click)[0].sum(0).argmax() == 5

    def test_a_vocoder_takes_the_spectrogram_of_the_data_and_checks_its_hop(self):
        step = recipes.Vocoder(Formula(lambda mel: mel.repeat_interleave(4, 2)), sample_rate=8000, window=16, hop=4)
        batch = {"wave": torch.zeros(1, 7), "mel": torch.tensor([[[0.5, -0.5]]])}
        assert_close(step.sample(batch)["wave"], torch.tensor([[0.5] * 4 + [-0.5] * 3]))
        with pytest.raises(ValueError, match="8 samples.*16.*hop"):
            step.sample(batch | {"wave": torch.zeros(1, 16)})
        with pytest.raises(ValueError, match=r"\[2, 8\].*mono"):
            step.sample({"wave": torch.zeros(1, 2, 8)})

    def test_mistakes_are_refused(self):
        with pytest.raises(ValueError, match="l1"):
            recipes.Pairs(None, None, losses={"l1": F.l1_loss})
        with pytest.raises(ValueError, match="latent_dim"):
            recipes.Pairs(None, None, contrastive=losses.Contrastive())
        with pytest.raises(ValueError, match="G, D.*generator"):
            recipes.Pairs(None, None, calls={"generator": None})
        with pytest.raises(ValueError, match="tau=0, negatives=0"):
            losses.Contrastive(tau=0, negatives=0)
        images = torch.zeros(2, 1, 4, 4)
        two_scales = recipes.SuperResolution(nn.Identity(), Formula(lambda x: [x, F.avg_pool2d(x, 2)]))
        with pytest.raises(ValueError, match="scales"):
            two_scales.d({"input": images, "target": images})
