"""Tests a loop that makes videos and captions from prompts, with the real program."""

import html
import io
import pathlib

import divco
import pytest
import torch
from minimizer import Minimizer
from torch import nn

PROMPTS = ["a red bar moves to the right, slowly, in front of a black wall", "<script>alert(1)</script> 绿色", "\udc80"]
FRAMES = 6


def draw_clip(colour):
    clip = torch.zeros(FRAMES, 3, 16, 4 * FRAMES)
    for frame in range(FRAMES):
        clip[frame, colour, 4:12, 4 * frame : 4 * frame + 4] = 1
    return clip


class Clips(Minimizer):
    fps = 4
    goal = {"letters": "minimize"}

    def __init__(self):
        super().__init__()
        self.G = nn.Embedding(len(PROMPTS), draw_clip(0).numel())

    def load_data(self):
        rows = [{"video": draw_clip(colour), "prompt": prompt} for colour, prompt in enumerate(PROMPTS)]
        return divco.Data(rows * 4, validation=rows)

    def forward(self, batch):
        return self.G(torch.tensor([PROMPTS.index(prompt) for prompt in batch["prompt"]])).view_as(batch["video"])

    def compute_loss(self, batch):
        return (self(batch) - batch["video"]).square()

    def sample(self, batch):
        video = self(batch)
        return {"video": video + 0.1 * torch.randn_like(video), "caption": ["a bar"] * len(video)}

    def validate(self, batch, sample):
        return {"letters": len(sample["caption"][0])}


@pytest.mark.long
@pytest.mark.needs("PIL")
def test_videos_play_beside_their_prompts():
    from PIL import Image

    settings = {"steps": 12, "batch_size": 4, "shards": {"data": 2}, "devices": "cpu:2", "resources": {"workers": 2}}
    trial = divco.run(Clips.main, progress=False, **settings).best
    assert trial.value == len("a bar")

    for picture in (trial.picture(), trial.generate("out", count=1)):
        animation = Image.open(io.BytesIO(picture._repr_png_()))
        assert (animation.n_frames, animation.info["duration"]) == (FRAMES, 250)
        assert html.escape(PROMPTS[1]) in picture._repr_html_()
    assert {file.read_text() for file in pathlib.Path("out/caption").iterdir()} == {"a bar"}
