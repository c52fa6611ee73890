"""Tests divco.run(folder, generator=G, discriminator=D)."""

import copy

import divco
import numpy as np
import published
import pytest
import torch
from assertions import assert_trained
from divco import losses, models, recipes
from divco._child.training.seeds import Generators
from divco._client import calls, own_networks
from stand_in import Trial, choose_rows
from test_run import Discriminator, Generator, Network, translator, write_images
from torch import nn
from torch.nn import functional as F
from torch.testing import assert_close


class Translator(Network):
    def forward(self, image, z):
        return self.layers[0](torch.cat([image, z[:, :, None, None].expand(-1, -1, *image.shape[2:])], 1))


class WithoutProgram:
    def prepare(self, task="class_conditional", data=None, inputs=None, features=None, parameters=None, **settings):
        """Returns the step and the changed sizes, by default for three classes of colour images of 32 x 32."""
        modules = {role: settings.pop(role) for role in ("generator", "discriminator", "encoder") if role in settings}
        own = own_networks.Settings.translate(settings, parameters or {})
        shapes = {
            "task": task,
            "image_size": [32, 32],
            "channels": 3,
            "input_channels": 3,
            "labels": 3 if task == "class_conditional" else None,
            "given": [path for path in own.fixed if path.startswith("model.")],
            "step": {"arguments": {}},
        }
        return own_networks.prepare(modules, inputs or {}, features, shapes | (data or {}), own)


class TestCalls(WithoutProgram):
    def fit(self, generator, *task, **options):
        """Returns the number of latents, the sizes that the generator changes, and the shapes of its inputs."""
        builder, sizes = self.prepare(*task, generator=generator, **options)
        call = builder.calls["G"]
        shapes = [list(tensor.shape[1:]) for tensor in call.arrange(call.create_example())]
        return builder.sizes.latent_dim, {path.removeprefix("model."): size for path, size in sizes.items()}, shapes

    def test_class_numbers_and_the_size_of_the_images(self):
        assert self.fit(Generator()) == (7, {"image_size": [16, 16]}, [[7], []])
        with pytest.raises(divco.InputError, match="model.image_size.*16"):
            self.fit(Generator(), model={"image_size": 32})

    def test_attributes_never_become_class_numbers(self):
        with pytest.raises(ValueError, match="found no inputs"):
            self.fit(Generator(), data={"tensors": [{"name": "label", "shape": [3], "is_integer": False}]})

    def test_labels_before_latents_although_either_order_would_run(self):
        class LabelsFirst(Network):
            def forward(self, labels, noise):
                return self.layers[0](torch.cat([labels, noise], 1)).view(-1, 1, 32, 32)

        assert self.fit(LabelsFirst(nn.Linear(13, 1024))) == (10, {"channels": 1}, [[3], [10]])

    def test_a_single_input_is_only_latents_unless_the_generator_or_the_user_says_otherwise(self, capsys):
        generator = nn.Sequential(nn.ConvTranspose2d(67, 3, 32))
        assert self.fit(generator) == (67, {}, [[67, 1, 1]])
        assert "ignores the 3 classes" in capsys.readouterr().err
        assert self.fit(generator, model={"latent_dim": 64}) == (64, {}, [[67, 1, 1]])
        generator.nz = 64
        assert self.fit(generator) == (64, {}, [[67, 1, 1]])

    def test_a_deep_translator_without_latents_gets_larger_images(self):
        deep = nn.Sequential(nn.Conv2d(3, 2, 128, 128), nn.ConvTranspose2d(2, 3, 128, 128))
        assert self.fit(deep, "paired") == (0, {"image_size": [128, 128]}, [[3, 128, 128]])

    def test_a_translator_with_latents(self):
        assert self.fit(Translator(nn.Conv2d(3 + 6, 3, 1)), "paired") == (6, {}, [[3, 32, 32], [6]])

    def test_other_inputs_need_an_example(self):
        class Grid(Network):
            def forward(self, first, second):
                return (second @ torch.ones(9, 8))[:, None] + self.layers[0](first)[:, :, None, None]

        generator = Grid(nn.Linear(3, 3))
        with pytest.raises(ValueError, match="inputs={'generator'"):
            self.fit(generator)
        example = {"generator": (torch.ones(2, 3), torch.ones(2, 8, 9))}
        assert self.fit(generator, inputs=example) == (72, {"image_size": [8, 8]}, [[3], [8, 9]])

    def test_modules_and_the_random_state_stay_as_they_are(self):
        generator = Generator().eval()
        discriminator = Discriminator()
        before = copy.deepcopy(generator.state_dict())
        state = torch.get_rng_state()
        self.prepare(generator=generator, discriminator=discriminator)
        assert_close(generator.state_dict(), before, rtol=0, atol=0)
        assert torch.equal(state, torch.get_rng_state())
        assert not (generator.training)
        assert not (discriminator.last._forward_pre_hooks)

    def test_the_order_of_a_pair_follows_the_names_of_the_arguments(self):
        orders = {
            "condition, image": True,
            "input, target": True,
            "x, cond": False,
            "fake, source": False,
            "x, y": None,
            "img_A, img_B": None,
        }
        for names, expected in orders.items():
            module = type("Judge", (nn.Module,), {"forward": eval(f"lambda self, {names}: None")})()
            assert calls.takes_condition_first(module) is expected, names

    def test_features_are_activations_and_not_labels(self):
        networks = {"generator": Generator(), "discriminator": Discriminator()}
        assert self.prepare(**networks)[0]().features == "last"
        assert self.prepare(features="first", **networks)[0]().features == "first"
        with pytest.raises(ValueError, match="no layer 'head'.*'last'"):
            self.prepare(features="head", **networks)

    def test_bce_gets_the_logits_before_a_last_sigmoid_even_if_that_rounds_to_one(self):
        discriminator = nn.Sequential(nn.Conv2d(3, 1, 32), nn.Sigmoid(), nn.Flatten(0))
        nn.init.constant_(discriminator[0].bias, 40)
        builder, _ = self.prepare(discriminator=discriminator)
        images = torch.randn(2, 3, 32, 32)
        labels = torch.eye(3)[:2]
        assert_close(builder().judge("D", images, labels), discriminator[0](images).flatten())
        assert_close(builder(adversarial="lsgan").judge("D", images, labels), torch.ones(2))

    def test_other_probabilities_are_refused(self):
        last = nn.Sequential(nn.Conv2d(3, 1, 32), nn.Sigmoid())
        with pytest.raises(divco.InputError, match="hinge needs logits"):
            self.prepare(discriminator=last, parameters={"adversarial": ["bce", "hinge"]})
        averaged = nn.Sequential(nn.Conv2d(3, 1, 8), nn.Sigmoid(), nn.AdaptiveAvgPool2d(1))
        with pytest.raises(divco.InputError, match="bce needs logits"):
            self.prepare(discriminator=averaged)

    def test_an_encoder_must_pass_gradients_on(self):
        class Detached(nn.Module):
            def forward(self, images):
                return images.detach()

        with pytest.raises(ValueError, match="no gradient"):
            self.prepare(encoder=Detached())


class TestSettings(WithoutProgram):
    def list_terms(self, builder, **arguments):
        step = builder(**arguments)
        images = torch.randn(2, 3, 32, 32)
        batch = {"input": images, "target": images}
        return {name: step.weights.get(name, 1) for name in step.d(batch) | step.g(batch)}

    def test_fields_of_the_built_in_tasks_become_arguments(self):
        given = {"tau": 0.1, "negatives": 4, "model": {"latent_dim": 8, "image_size": 16}, "arguments": {"r1": 1}}
        own = own_networks.Settings.translate(given, {"objective": ["divco", "none"], "radius": [0.1]})
        arguments = {"arguments.negatives": 4, "arguments.latent_dim": 8, "arguments.r1": 1}
        assert own.fixed == {"tau": 0.1, "model.image_size": 16, **arguments}
        assert list(own.searched) == ["arguments.objective", "radius"]

    def test_the_objective_chooses_the_terms(self):
        builder, _ = self.prepare("paired", generator=Translator(nn.Conv2d(3 + 6, 3, 1)))
        plain = {"real": 1, "fake": 1, "adv": 1, "l1": 10}
        assert self.list_terms(builder) == plain | {"contra": 0.3}
        assert self.list_terms(builder, objective="mode_seeking") == plain | {"ms": 0.01}
        assert self.list_terms(builder, lambda_ms=2) == plain | {"contra": 0.3, "ms": 2}
        assert self.list_terms(builder, objective="none", lambda_l1=3, r1=8) == plain | {"l1": 3, "r1": 4}

    def test_lambda_z_adds_latent_regression_to_an_objective(self):
        builder, _ = self.prepare("paired", generator=Translator(nn.Conv2d(3 + 6, 3, 1)))
        plain = {"real": 1, "fake": 1, "adv": 1, "l1": 10}
        assert self.list_terms(builder, objective="latent_regression") == plain | {"latent": 0.5}
        assert self.list_terms(builder, lambda_z=2) == plain | {"contra": 0.3, "latent": 2}
        assert self.list_terms(builder, objective="none", lambda_z=2) == plain

    def test_heads_fit_the_features_and_leave_the_discriminators_as_they_are(self):
        discriminators = [nn.Sequential(nn.Conv2d(3, n, 16, 16), nn.BatchNorm2d(n), nn.Conv2d(n, 1, 1)) for n in (2, 5)]
        before = copy.deepcopy([network.state_dict() for network in discriminators])
        builder, _ = self.prepare("unpaired", discriminator=discriminators, objective="latent_regression")
        step = builder(objective="latent_regression", width=2)
        assert [list(step.E[domain].weight.shape) for domain in "ab"] == [[8, 2 * 4], [8, 5 * 4]]
        assert step.weights["latent"] == 10
        assert_close([network.state_dict() for network in discriminators], before, rtol=0, atol=0)

        builder, _ = self.prepare(encoder=nn.Conv2d(3, 2, 16, 16), encoder_head="projection", model={"feature_dim": 3})
        step = builder(encoder_head="projection", feature_dim=3, width=2)
        assert step.projection.network.weight.shape == (3, 2 * 4)

    def test_a_trial_without_an_objective_accepts_the_weight_of_the_others(self):
        builder, _ = self.prepare(generator=Generator(), lambda_contra=2, parameters={"objective": ["divco", "none"]})
        assert "contra" in builder(objective="none", width=2).weights

    def test_counts_may_come_from_numpy_but_not_from_a_range_with_fractions(self):
        whole = {"negatives": divco.uniform(2, 8, step=2), "contrast_every": [np.int64(1), np.int64(2)]}
        self.prepare(generator=Generator(), model={"width": np.int64(2)}, parameters=whole)
        with pytest.raises(divco.InputError, match="negatives.*int_uniform"):
            self.prepare(generator=Generator(), parameters={"negatives": divco.log_uniform(2, 8)})

    def test_what_no_recipe_has_is_refused_all_at_once(self):
        sizes = {"model.image_size": [16, 32]}
        with pytest.raises(divco.InputError) as raised:
            self.prepare(shards={"negatives": 2}, resources={"cuda_graphs": True}, parameters=sizes)
        fields = {error.field for error in raised.value.errors}
        assert fields == {"shards.negatives", "resources.cuda_graphs", "model.image_size"}

    def test_no_setting_is_dropped(self):
        with pytest.raises(divco.InputError) as raised:
            self.prepare(
                generator=Generator(),
                discriminator=Discriminator(),
                objective="none",
                negatives=4,
                lambda_l1=1,
                lambda_z=1,
                encoder_head="projection",
                model={"width": 4},
                parameters={"tau": divco.uniform(0.1, 1), "r1": np.array([0, -1]), "adversarial": ["wasserstein"]},
            )
        fields = {error.field for error in raised.value.errors}
        assert fields == {"negatives", "lambda_l1", "lambda_z", "encoder_head", "width", "tau", "r1", "adversarial"}

    def test_a_generator_without_latents_has_no_objective(self):
        with pytest.raises(divco.InputError, match="lambda_contra.*no latents"):
            self.prepare("paired", generator=translator(), lambda_contra=1)
        with pytest.raises(divco.InputError, match="objective.*takes none"):
            self.prepare("paired", generator=translator(), objective="mode_seeking")


def draw_published_rows(name):
    images = torch.rand(16, 1, 32, 32, generator=torch.Generator().manual_seed(0)) * 2 - 1
    if name == "unet":
        return [{"input": image, "target": -image} for image in images]
    return [{"image": image, "label": row % 4} for row, image in enumerate(images)]


class TestPublishedGans(WithoutProgram):
    """Trains them in this process, with the stand-in for the server."""

    def train(self, name, workers):
        torch.manual_seed(1)
        generator, discriminator = (create() for create in published.GANS[name])
        task = "paired" if name == "unet" else "class_conditional"
        grey = {"channels": 1, "input_channels": 1, "labels": None if name == "unet" else 4}
        builder, sizes = self.prepare(task, grey, generator=generator, discriminator=discriminator)
        assert (builder.sizes.latent_dim, sizes) == (0 if name == "unet" else 10, {})

        def create():
            step = copy.deepcopy(builder)()
            step.load_data = lambda: draw_published_rows(name)
            return step

        trial = Trial(create, workers=workers).train(2, audits=[1])
        return trial, builder

    @pytest.mark.parametrize(
        ("name", "layer"),
        [("unet", None), ("resnet", "last"), ("shuffle", "model.8"), ("pooled", "last"), ("maps", "last")],
    )
    def test_all_weights_train_to_the_same_bits_on_one_and_two_workers(self, name, layer):
        trial, builder = self.train(name, workers=1)
        assert (builder.features, trial.probed["warnings"]) == (layer, [])
        assert ("contra" in trial.probed["terms"]["g"]) == (name != "unet")
        weights, _ = trial.save()
        kept = [key for key, first in builder().named_parameters() if torch.equal(first, weights[key])]
        assert [key for key in kept if weights[key].dim() > 1] == []
        assert self.train(name, workers=2)[0].hash() == trial.hash()


class TestUpdates(WithoutProgram):
    """Compares the weights of the stand-in for the server with those of a loop that uses no recipe."""

    def test_the_generator_and_its_latent_head_follow_three_updates_of_the_discriminator(self):
        generator = Translator(nn.Conv2d(1 + 2, 1, 1))
        discriminator = nn.Sequential(nn.Conv2d(2, 3, 8, 8), nn.Tanh(), nn.Conv2d(3, 1, 1))
        arguments = {"objective": "latent_regression", "lambda_z": 30, "discriminator_updates": 3}
        grey = {"channels": 1, "input_channels": 1}
        builder, _ = self.prepare("paired", grey, generator=generator, discriminator=discriminator, **arguments)
        rows = draw_published_rows("unet")

        def create():
            step = copy.deepcopy(builder)(**arguments)
            step.load_data = lambda: rows
            return step

        trial = Trial(create, shards=1)
        first, _ = trial.save()
        found, _ = trial.train(7, audits=[2]).save()
        assert trial.probed["warnings"] == []

        head = nn.Linear(3 * 4 * 4, 2)
        head.load_state_dict({"weight": first["E.weight"], "bias": first["E.bias"]})
        networks = nn.ModuleDict({"G": generator, "D": discriminator, "E": head})
        of_discriminator = torch.optim.Adam(discriminator.parameters(), 2e-4, (0.5, 0.999))
        of_generator = torch.optim.Adam([*generator.parameters(), *head.parameters()], 2e-4, (0.5, 0.999))

        def generate(step, update, inputs):
            Generators().seed(0, step, update, 0)
            latents = torch.randn(len(inputs), 2)
            return generator(inputs, latents), latents

        def descend(optimizer, loss):
            networks.zero_grad()
            loss.backward()
            optimizer.step()

        for step in range(7):
            indexes, _ = choose_rows(len(rows), 1, step, 0)
            inputs = torch.stack([rows[index]["input"] for index in indexes])
            fake, _ = generate(step, "d", inputs)
            on_real = discriminator(torch.cat([inputs, -inputs], 1))
            on_fake = discriminator(torch.cat([inputs, fake], 1))
            descend(of_discriminator, (on_real - 1).square().mean() + on_fake.square().mean())
            if step in (2, 5):
                fake, latents = generate(step, "g", inputs)
                features = discriminator[:2](torch.cat([inputs, fake], 1))
                loss = (discriminator[2](features) - 1).square().mean() + 10 * (fake + inputs).abs().mean()
                descend(of_generator, loss + 30 * (head(features.flatten(1)) - latents).abs().mean())

        for name, expected in networks.state_dict().items():
            assert_close(found[name] - first[name], expected - first[name], rtol=0, atol=2e-6, msg=name)


@pytest.mark.long
class TestTrainings:
    SMALL = {"steps": 2, "batch_size": 8, "shards": {"data": 2}, "progress": False}

    def test_the_short_form_has_the_weights_of_its_recipe_with_the_same_dials(self):
        generator = models.ResidualGenerator(2, 8, 3, 2, 6)
        discriminator = models.ProjectionDiscriminator(2, 8, 3, 2)
        write_images("photos", "cats", "dogs")
        networks = {"generator": generator, "discriminator": discriminator}
        dials = {"lambda_contra": 2, "radius": 0.5, "negatives": 3, "parameters": {"tau": [0.1, 1]}}
        sweep = divco.run("photos", **networks, **dials, method="grid", **self.SMALL)
        hashes = {trial.parameters["tau"]: trial.weights_sha256 for trial in (sweep[0], sweep[1])}
        assert hashes[0.1] != hashes[1]

        contrastive = losses.Contrastive(tau=0.1, radius=0.5, negatives=3, every=8)
        step = recipes.Classes(generator, discriminator, 2, latent_dim=6, adversarial="bce", contrastive=contrastive)
        step.weights = {"contra": 2}
        two = {"devices": "cpu:2", "resources": {"workers": 2}}
        recipe = divco.run("photos", step=step, model={"image_size": 8}, **two, **self.SMALL)
        assert recipe[0].weights_sha256 == hashes[0.1]

    def test_latent_regression_a_projection_and_two_updates_of_the_discriminator(self):
        write_images("photos", "cats", "dogs", "owls")
        sweep = divco.run(
            "photos",
            generator=Generator(),
            discriminator=Discriminator(),
            lambda_contra=2,
            lambda_z=1,
            encoder_head="projection",
            discriminator_updates=2,
            method="grid",
            parameters={"objective": ["latent_regression", "none"]},
            **self.SMALL,
        )
        terms = [sweep[index].metrics.keys() & {"loss_g", "loss_contra", "loss_latent"} for index in range(2)]
        assert terms == [{"loss_g", "loss_contra", "loss_latent"}, {"loss_g"}]
        assert sweep[0].generate(count=1).png  # a new child must draw the same projection

    def test_two_domains_with_an_encoder_and_a_search_of_the_objective(self):
        generators = tuple(Translator(nn.Conv2d(3 + 2, 3, 1)) for _ in "ab")
        nn.init.constant_(generators[1].layers[0].bias, 5)
        write_images("domains", "trainA", "trainB")
        sweep = divco.run(
            "domains",
            task="unpaired",
            generator=generators,
            encoder=nn.Conv2d(3, 2, 8, 8),
            model={"width": 2, "image_size": 16},
            tau=0.1,
            method="grid",
            parameters={"objective": ["divco", "mode_seeking"]},
            **self.SMALL,
        )
        terms = [sweep[index].metrics.keys() & {"loss_contra", "loss_ms"} for index in range(2)]
        assert terms == [{"loss_contra"}, {"loss_ms"}]
        trained = copy.deepcopy(generators)
        sweep.best.load_into(trained)
        for before, after in zip(generators, trained):
            assert_trained(before, after)
            assert_close(after.state_dict(), before.state_dict(), atol=0.01, rtol=0)

    @pytest.mark.parametrize("name", published.GANS)
    def test_published_gans(self, name):
        images = np.random.default_rng(0).integers(256, size=(16, 32, 32), dtype=np.uint8)
        divco.write_pack("classes.pack", images, classes=[0, 1, 2, 3] * 4)
        divco.write_pack("pairs.pack", images, inputs=255 - images)
        classes = published.GANS[name]
        generator, discriminator = (create() for create in classes)
        source = "pairs.pack" if name == "unet" else "classes.pack"
        best = divco.run(source, generator=generator, discriminator=discriminator, **self.SMALL).best
        trained = [create() for create in classes]
        best.load_into(*trained)
        assert_trained(generator, trained[0])
        assert_trained(discriminator, trained[1])
        distance = F.l1_loss(next(trained[0].parameters()), next(generator.parameters()))
        assert distance < 0.01
