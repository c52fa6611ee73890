"""Trains published GANs with the stand-in for the server, and compares them with their plain loops bit for bit."""

import functools

import divco
import plain_loop
import published
import pytest
import torch
from assertions import assert_equal, assert_trained
from divco.losses import Contrastive
from papers import acgan, biggan, cyclegan, dcgan, minimize, pix2pix, spade, stylegan2, wgan_gp
from stand_in import Trial
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, TensorDataset
from trials import load_exported

ROWS = 20

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")


def draw_images():
    return 2 * torch.rand(ROWS, 1, 32, 32) - 1


def load_labelled():
    return DataLoader(TensorDataset(draw_images(), torch.arange(ROWS) % 4), batch_size=4)


def load_pairs():
    return DataLoader(TensorDataset(draw_images(), draw_images()), batch_size=4)


def with_contrastive_loss(name):
    """The main of one of published.GANS. A hook gets the features: they are the input of the last layer."""
    G, D = (create() for create in published.GANS[name])
    optimizer_g = torch.optim.Adam(G.parameters(), 2e-4)
    optimizer_d = torch.optim.Adam(D.parameters(), 2e-4)
    contrastive = Contrastive(negatives=2, every=2)

    def generate(latents, labels):
        if name == "maps":
            return G(latents[:, :, None, None], F.one_hot(labels, 4).float()[:, :, None, None])
        return G(latents, labels)

    def judge(images, labels):
        if name == "maps":
            return D(images, F.one_hot(labels, 4).float()[:, :, None, None].expand(-1, -1, 32, 32)).logit(1e-7)
        return D(images, labels)

    def features_of(latents, labels):
        features = []
        last = D.model[-1] if name == "shuffle" else D.last
        with last.register_forward_pre_hook(lambda _, inputs: features.extend(inputs)):
            judge(generate(latents, labels), labels)
        return features[0]

    def train_step(batch):
        real, labels = batch
        latents = torch.randn(len(real), 10)
        fake = generate(latents, labels)
        minimize((F.softplus(-judge(real, labels)) + F.softplus(judge(fake.detach(), labels))).mean(), optimizer_d)
        loss = F.softplus(-judge(fake, labels)).mean() + contrastive(features_of, latents, labels)
        minimize(loss, optimizer_g)
        return loss

    return divco.Loop(train_step, load_labelled())


MAINS = {
    "acgan": lambda: acgan.main(load_labelled()),
    "biggan": lambda: biggan.main(load_labelled()),
    "cyclegan": lambda: cyclegan.main(load_pairs()),
    "dcgan": lambda: dcgan.main(load_labelled()),
    "pix2pix": lambda: pix2pix.main(load_pairs()),
    "spade": lambda: spade.main(load_pairs()),
    "stylegan2": lambda: stylegan2.main(load_labelled()),
    "wgan_gp": lambda: wgan_gp.main(load_labelled()),
    **{name: functools.partial(with_contrastive_loss, name) for name in published.GANS},
}


@pytest.mark.variants("slow")
@pytest.mark.parametrize("name", MAINS)
def test_a_gan_that_resumes_from_a_checkpoint_gets_the_weights_of_its_plain_loop(name):
    main = MAINS[name]
    steps = 5 if name == "wgan_gp" else 2  # its generator trains in the fifth
    first = Trial(main).train(1)
    assert first.probed["warnings"] == []
    trained = Trial(main).load(1, first.save()).train(steps).worker.step.module
    assert_equal(trained.state_dict(), plain_loop.train(main, steps).state_dict())

    for network, untrained in plain_loop.train(main, steps=0).named_children():
        if network != "vgg":
            assert_trained(untrained, trained.get_submodule(network))


def with_a_frozen_norm(calls_train=False):
    G = nn.Sequential(nn.Conv2d(1, 1, 1), nn.BatchNorm2d(1), nn.BatchNorm2d(1), nn.Tanh())
    G[1].eval().requires_grad_(False)
    optimizer = torch.optim.Adam(G.parameters())

    def train_step(batch):
        inputs, targets = batch
        loss = F.l1_loss(G(inputs), targets)
        minimize(loss, optimizer)
        return loss

    @torch.no_grad()
    def validate():
        G.eval()
        images = G(torch.rand(2, 1, 8, 8))
        if calls_train:
            G.train()
        return images

    return divco.Loop(train_step, load_pairs(), validate=validate, validate_every=1)


@pytest.mark.parametrize("calls_train", [False, True])
def test_a_frozen_norm_stays_frozen_after_a_validation_unless_that_calls_train(calls_train):
    trained = Trial(with_a_frozen_norm, arguments={"calls_train": calls_train}).train(3).worker.step.module.G
    assert trained[1].running_mean.any() == calls_train
    assert trained[2].running_mean.any()


@pytest.mark.long
def test_a_gan_with_batch_norm_and_spectral_norm_loads_into_new_networks():
    settings = {"steps": 2, "seed": 0, "devices": "cpu:1", "progress": False}
    best = divco.run(with_contrastive_loss, arguments={"name": "resnet"}, **settings).best
    loaded = [create() for create in published.GANS["resnet"]]
    load_exported(best, G=loaded[0], D=loaded[1])
    expected = plain_loop.train(MAINS["resnet"], 2)
    assert_equal([network.state_dict() for network in loaded], [expected.G.state_dict(), expected.D.state_dict()])
