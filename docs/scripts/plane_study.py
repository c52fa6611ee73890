"""Prints the tables of docs/measurements/plane.md, and draws its picture.

    PYTHONPATH=examples/python python docs/scripts/plane_study.py FOLDER

It trains the step of examples/python/plane.py in a plain loop, many copies at once with torch.vmap.
FOLDER keeps the generated points, so the same command continues after an interruption.
"""

import pathlib
import sys

import pandas
import plane
import torch
from matplotlib.figure import Figure

SEARCHED_WEIGHTS = [0.03, 0.1, 0.3, 1.0, 3.0]
SEARCH_SEEDS = [101, 102]
NEW_SEEDS = range(1, 9)
LABELS = torch.arange(4000) % plane.CLASSES


def train(term, runs):
    """Trains a step for each weight and seed in `runs`. Returns their points for LABELS, [runs, labels, 2]."""
    steps = []
    for _, seed in runs:
        torch.manual_seed(seed)
        steps.append(plane.Plane(term))
    parameters, _ = torch.func.stack_module_state(steps)
    weights = torch.tensor([weight for weight, _ in runs])
    step = steps[0]
    step.forward = lambda method, batch: method(batch)
    data = step.load_data().train
    optimizer = torch.optim.Adam(parameters.values(), **step.create_optimizers().defaults)

    def call(method, batches, trained=()):
        """Calls a method for all runs, each with its own parameters, rows and random numbers."""
        values = {name: value if name.startswith(trained) else value.detach() for name, value in parameters.items()}
        return torch.vmap(
            lambda own, batch: torch.func.functional_call(step, own, (method, batch), tie_weights=False),
            randomness="different",
        )(values, batches)

    def update(terms):
        means = {name: loss.reshape(len(runs), -1).mean(1) for name, loss in terms.items()}
        optimizer.zero_grad()
        sum(weights * mean if name == term else mean for name, mean in means.items()).sum().backward()
        optimizer.step()

    for rows in torch.randint(len(data), (plane.STEPS, len(runs), plane.BATCH_SIZE)):
        update({"d": call(step.d, data[rows], trained="D")})
        update(call(step.g, data[rows], trained="G"))
    return call(step.generate, LABELS.expand(len(runs), -1))


def load_or_train(folder, term, weights, seeds):
    """Returns the points of each training by its term, weight and seed."""
    runs = [(weight, seed) for weight in weights for seed in seeds]
    file = folder / f"{term}-{seeds[0]}.pt"
    if not file.exists():
        torch.save(train(term, runs), file)
    return {(term, *run): points for run, points in zip(runs, torch.load(file))}


def measure(trainings):
    """Returns a row of figures for each training."""
    rows = {}
    for key, points in trainings.items():
        shares = plane.measure_shares(points, LABELS)
        rows[key] = {
            "modes": plane.count_modes(shares),
            "own class": 100 * shares.sum().item(),
            "other class": 100 * plane.measure_shares(points, 1 - LABELS).sum().item(),
            "overlap": 100 * shares.clamp(max=1 / plane.MODES).sum().item(),
        }
    return pandas.DataFrame.from_dict(rows, orient="index").rename_axis(["term", "weight", "seed"])


def show(title, table):
    summary = table.groupby(["term", "weight"], sort=False).agg(["mean", "sem"])
    print(f"\n{title}\n{summary.round(2).to_string()}", flush=True)


def draw(trainings, file):
    figure = Figure(figsize=(10, 5.2), layout="constrained")
    plots = figure.subplots(len(plane.TERMS), len(NEW_SEEDS))
    for ((term, _, seed), points), axes in zip(trainings.items(), plots.flat):
        for label, colour in enumerate(["tab:blue", "tab:orange"]):
            axes.scatter(*plane.CENTRES[label :: plane.CLASSES].T, s=120, color=colour, alpha=0.2, linewidths=0)
            axes.scatter(*points[label : 1000 : plane.CLASSES].T, s=2, color=colour, linewidths=0)
        axes.set(xlim=(-3, 3), ylim=(-3, 3), xticks=[], yticks=[], aspect=1)
        if seed == NEW_SEEDS[0]:
            axes.set_ylabel(term, fontsize=9)
    figure.savefig(file, dpi=80)


def main(folder):
    torch.set_num_threads(1)
    folder.mkdir(parents=True, exist_ok=True)
    trainings = load_or_train(folder, "none", [0.0], NEW_SEEDS)
    for term in plane.WEIGHTS:
        search = measure(load_or_train(folder, term, SEARCHED_WEIGHTS, SEARCH_SEEDS))
        show("The search", search)
        best = float(search["overlap"].groupby("weight").mean().idxmax())
        trainings |= load_or_train(folder, term, [best], NEW_SEEDS)

    results = measure(trainings)
    show("New seeds", results)
    for term in ("none", "contra"):
        show(f"Minus {term}, seed by seed", results.sub(results.loc[term].droplevel("weight"), level="seed"))
    draw(trainings, folder / "plane.png")


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
