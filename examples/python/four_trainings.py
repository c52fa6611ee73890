"""Four small trainings with own steps. Each takes about a minute on one core, and prints its held-out metrics.

    python four_trainings.py upscaling tokenizer vocoder volumes

upscaling needs scikit-image for its photos, and tokenizer Fashion-MNIST (examples/get-data).
The others make their data.
"""

import pathlib
import sys

import divco
import PIL.Image
import torch
from divco import models
from divco.recipes import SuperResolution, Tokenizer
from torch import nn
from torch.nn import functional as F

HOP = 64
WINDOW = 256


def upscaling():
    """Doubles the size of photos, from folders of small and large images."""
    import skimage.data

    photos = {"train": ["astronaut", "rocket", "immunohistochemistry", "hubble_deep_field"], "test": ["cat", "coffee"]}
    for split, names in photos.items():
        for name in names:
            write_tiles(PIL.Image.fromarray(getattr(skimage.data, name)()), name, f"photos/{split}")
    step = SuperResolution(models.Upscaler(scale=2, width=24, blocks=3))
    return train("photos", step, steps=1500, model={"image_size": 48}, optimizer={"lr": 1e-3})


def write_tiles(photo, name, folder, side=96):
    for top in range(0, photo.height - side + 1, side):
        for left in range(0, photo.width - side + 1, side):
            large = photo.crop((left, top, left + side, top + side))
            for suffix, image in {"A": large.resize((side // 2, side // 2)), "B": large}.items():
                pathlib.Path(folder + suffix).mkdir(parents=True, exist_ok=True)
                image.save(f"{folder}{suffix}/{name}-{top}-{left}.png")


def tokenizer():
    """Describes a garment by 8 x 8 of 128 codes."""
    step = Tokenizer(models.Encoder(channels=1, width=16), models.Decoder(channels=1, width=16), codes=128)
    return train({"dataset": {"name": "fashion-mnist"}}, step, steps=1000, optimizer={"lr": 2e-3})


def spectrogram(waves):
    """Returns log magnitudes [..., 129, frames] of waves [..., frames * HOP]."""
    window = torch.hann_window(WINDOW, device=waves.device)
    spectrum = torch.stft(waves, WINDOW, HOP, window=window, return_complex=True)
    return (spectrum.abs()[..., :-1] + 0.1).log()


class Vocoder(nn.Module):
    weights = {"adv": 0.02}
    optimizers = {"G": {"type": "adamw", "lr": 2e-3, "beta1": 0.8, "beta2": 0.99, "clip": 1, "schedule": "cosine"}}
    goal = {"spectral_error": "minimize"}

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(
            nn.Conv1d(129, 128, 3, padding=1),
            nn.LeakyReLU(0.1),
            nn.ConvTranspose1d(128, 32, 16, 8, 4),
            nn.LeakyReLU(0.1),
            nn.ConvTranspose1d(32, 1, 16, 8, 4),
            nn.Tanh(),
        )
        self.D = nn.Sequential(nn.Conv1d(1, 16, 32, 8), nn.LeakyReLU(0.1), nn.Conv1d(16, 1, 16, 8))

    @divco.update("D")
    def d(self, batch):
        return (self.D(batch["wave"]) - 1).square() + self.D(self.G(batch["spectrum"])).square()

    @divco.update("G")
    def g(self, batch):
        wave = self.G(batch["spectrum"])
        return {"adv": (self.D(wave) - 1).square(), "spectral": self.compare(wave, batch["wave"])}

    def sample(self, batch):
        return {"wave": self.G(batch["spectrum"])}

    def measure(self, batch, sample):
        return {
            "spectral_error": self.compare(sample["wave"], batch["wave"]),
            "silence_error": self.compare(0 * batch["wave"], batch["wave"]),
        }

    def compare(self, wave, real):
        return F.l1_loss(spectrogram(wave[:, 0]), spectrogram(real[:, 0]))


def vocoder():
    """Turns spectrograms into waves. The clips are chords of different lengths."""
    clips = []
    for frames in torch.randint(40, 80, [400]).tolist():
        time = torch.arange(frames * HOP)
        tones = torch.sin(2 * torch.pi * (torch.randint(1, 24, [3, 1]) * time / HOP + torch.rand(3, 1)))
        wave = 0.3 * torch.rand(1, 3) @ tones + 0.005 * torch.randn(len(time))
        clips.append({"wave": wave, "spectrum": spectrogram(wave[0])})
    divco.write_tensor_pack("chords", clips, crop={"wave": 32 * HOP, "spectrum": 32}, held_out=40)
    return train("chords", Vocoder(), steps=1500)


class VolumeTranslation(nn.Module):
    weights = {"adv": 0.01}
    optimizers = {"G": {"lr": 5e-3, "beta1": 0.9, "warmup": 20, "schedule": "cosine"}}
    goal = {"error": "minimize"}

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(
            nn.Conv3d(1, 16, 3, padding=1), nn.SiLU(), nn.Conv3d(16, 16, 1), nn.SiLU(), nn.Conv3d(16, 1, 1)
        )
        self.D = nn.Sequential(nn.Conv3d(2, 8, 4, 2), nn.LeakyReLU(0.2), nn.Conv3d(8, 1, 3, 2))

    @divco.update("D")
    def d(self, batch):
        return F.softplus(self.judge(batch, self.G(batch["t1"]))) + F.softplus(-self.judge(batch, batch["t2"]))

    @divco.update("G")
    def g(self, batch):
        fake = self.G(batch["t1"])
        return {"l1": F.l1_loss(fake, batch["t2"]), "adv": F.softplus(-self.judge(batch, fake))}

    def sample(self, batch):
        return {"t2": self.G(batch["t1"])}

    def measure(self, batch, sample):
        return {"error": F.l1_loss(sample["t2"], batch["t2"]), "input_error": F.l1_loss(batch["t1"], batch["t2"])}

    def judge(self, batch, volume):
        return self.D(torch.cat([batch["t1"], volume], 1))


def volumes():
    """Translates a noisy scan of three tissues to another contrast."""
    scans = []
    for _ in range(100):
        tissues = F.interpolate(torch.randn(1, 3, 4, 4, 4), 24, mode="trilinear").argmax(1)
        noisy = torch.tensor([-0.7, 0, 0.7])[tissues] + 0.15 * torch.randn(tissues.shape)
        scans.append({"t1": noisy, "t2": torch.tensor([0, 0.8, -0.8])[tissues]})
    crop = dict.fromkeys(["t1", "t2"], (16, 16, 16))
    divco.write_tensor_pack("scans", scans, crop=crop, mirror=dict.fromkeys(crop, (-3, -2, -1)), held_out=10)
    return train("scans", VolumeTranslation(), steps=600)


def train(data, step, steps, **settings):
    return divco.run(data, step=step, steps=steps, batch_size=8, checkpoint={"every": steps // 10}, **settings)


if __name__ == "__main__":
    trainings = {training.__name__: training for training in (upscaling, tokenizer, vocoder, volumes)}
    if not sys.argv[1:] or set(sys.argv[1:]) - trainings.keys():
        sys.exit(__doc__)
    for name in sys.argv[1:]:
        torch.manual_seed(0)
        best = trainings[name]().best
        best.picture().save(f"{name}.png")
        print(best.history().dropna().filter(regex="^(?!loss_|samples_)").round(3).to_string())
