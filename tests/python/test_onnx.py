"""Tests divco.onnx.export_network with ONNX Runtime."""

import tempfile

import published
import pytest
import torch
from torch import nn
from torch.nn import functional as F

pytestmark = [pytest.mark.long, pytest.mark.needs("onnx", "onnxscript", "onnxruntime")]


class Translator(nn.Module):
    """Reads the size of its input."""

    def __init__(self):
        super().__init__()
        self.layer = nn.utils.parametrizations.spectral_norm(nn.Conv2d(4, 1, 3, 1, 1))

    def forward(self, image, latents):
        return self.layer(torch.cat([image, latents[:, :, None, None].expand(-1, -1, *image.shape[2:])], 1))


class Vocoder(nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = nn.ConvTranspose1d(2, 1, 4, 4)

    def forward(self, spectrum):
        wave = self.layer(spectrum)
        return wave, wave.abs().mean(2)


class Modulated(nn.Module):
    """Has a group for each row and noise, as StyleGAN2 does."""

    def __init__(self):
        super().__init__()
        self.weight = nn.Parameter(torch.randn(1, 2, 3, 3))

    def forward(self, latents):
        rows = latents.shape[0]
        weights = self.weight * latents[:, :, None, None]
        images = F.conv2d(latents.new_ones(1, 2 * rows, 4, 4), weights, groups=rows).view(rows, 1, 2, 2)
        return images + torch.randn_like(images)


class TestNetworks:
    def export(self, network, *examples):
        import divco.onnx
        import onnxruntime

        with tempfile.TemporaryDirectory() as folder:
            divco.onnx.export_network(network, examples, f"{folder}/network.onnx")
            assert network.training
            return onnxruntime.InferenceSession(f"{folder}/network.onnx")

    def check(self, session, network, **inputs):
        found = session.run(None, {name: tensor.numpy() for name, tensor in inputs.items()})
        with torch.no_grad():
            expected = network.eval()(*inputs.values())
        expected = [expected] if isinstance(expected, torch.Tensor) else expected
        torch.testing.assert_close(list(map(torch.from_numpy, found)), list(expected), atol=1e-4, rtol=0)

    def test_a_generator_of_classes_takes_any_number_of_rows(self):
        generator = published.ResNetGenerator()
        session = self.export(generator, torch.randn(1, 10), torch.tensor([0]))
        self.check(session, generator, latents=torch.randn(5, 10), numbers=torch.tensor([3, 1, 0, 2, 2]))

    def test_a_unet_with_dropout_takes_other_sizes(self):
        generator = published.UNet()
        session = self.export(generator, torch.randn(2, 1, 32, 32))
        self.check(session, generator, image=torch.randn(1, 1, 16, 40))

    def test_sizes_that_a_network_reads_stay_free(self):
        generator = Translator()
        session = self.export(generator, torch.randn(2, 1, 8, 8), torch.randn(2, 3))
        assert session.get_inputs()[0].shape == ["batch", 1, "height", "width"]
        self.check(session, generator, image=torch.randn(3, 1, 5, 7), latents=torch.randn(3, 3))

    def test_sound_of_any_length_with_two_results(self):
        vocoder = Vocoder()
        self.check(self.export(vocoder, torch.randn(2, 2, 6)), vocoder, spectrum=torch.randn(1, 2, 11))

    def test_a_group_for_each_row_and_noise_get_warnings(self):
        with pytest.warns(UserWarning, match="exactly one example"):
            session = self.export(Modulated(), torch.randn(2, 2))
        one, other = (session.run(None, {"latents": torch.ones(1, 2).numpy()})[0] for _ in range(2))
        assert (one != other).any()
