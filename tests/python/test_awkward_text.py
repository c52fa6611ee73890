"""Sends awkward text from Python through a training, and reads the results with other makers' readers."""

import pathlib
import random

import divco
import pytest
import torch

PIECES = [*"=-'\"\\,:# \t\n\r\x7f\x85\xa0\u2028\u2029\ufeff\uffff", "no", "1e3", "Café", "🚀", "\x1b[2J", "---"]


def main(prompt: str = "", texts: object = None, shift: float = 0.0) -> divco.Loop:
    model = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.01)

    def train_step(batch: torch.Tensor) -> torch.Tensor:
        loss = model(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, list(torch.ones(4, 1)))


@pytest.mark.long
@pytest.mark.needs("pandas", "yaml")
def test_text_comes_back_from_each_file_and_controls_no_terminal(capfd: pytest.CaptureFixture[str]) -> None:
    import pandas
    import yaml

    draw = random.Random(7)
    texts = ["".join(draw.choices(PIECES, k=5)) for _ in range(200)]
    prompts = ["=1+1", 'Café, "a" \u2028 b\x85\x1b[2J\n\n🚀']
    note = "".join(PIECES)

    sweep = divco.run(
        main,
        arguments={"texts": texts},
        parameters={"prompt": prompts, "shift": [-0.5]},
        note=note,
        steps=2,
        batch_size=2,
        devices="cpu:1",
    )

    folder = pathlib.Path("results", sweep.id)
    stored = yaml.safe_load((folder / "spec.yaml").read_text(encoding="utf-8"))
    assert (stored["metadata"]["note"], stored["spec"]["trial"]["arguments"]["texts"]) == (note, texts)
    assert set(sweep.trials()["params.prompt"]) == set(prompts)
    table = pandas.read_csv(folder / "trials.csv")
    assert set(table["params.prompt"]) == {"'=1+1", prompts[1]}
    assert (list(table["sweep"]), list(table["params.shift"])) == ([sweep.id] * 2, [-0.5] * 2)
    assert "\x1b" not in "".join(capfd.readouterr())
