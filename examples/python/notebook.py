# %% [markdown]
# # Two trials, side by side
# Open this file as a notebook in VS Code, Spyder or Jupytext, or run it as a script to write `trials.png`. You need the wheel that
# `src/python/build` writes, pandas and matplotlib, and a running server: `divco serve`.

# %%
import io

import divco
import matplotlib.pyplot as plt

client = divco.Client()  # for another machine, set DIVCO_SERVER

# %% [markdown]
# A sweep as a dictionary: two temperatures of the contrastive loss, on synthetic data.

# %%
sweep = client.submit({
    "name": "two-taus",
    "method": "grid",
    "parameters": {"tau": {"values": [0.1, 1.0]}},
    "trial": {
        "dataset": {"name": "modes"}, "model": {"width": 8, "latent_dim": 16}, "optimizer": {"lr": 1e-3}, "batch_size": 16, "negatives": 4,
        "steps": 150, "checkpoint": {"every": 50}, "report_every": 5,
    },
})
sweep.wait()

# %%
trials = sweep.trials()
print(trials[["state", "params.tau", "value", "metrics.loss_d", "metrics.loss_g"]])

# %%
figure, axes = plt.subplots(2, 2, figsize=(11, 5), height_ratios=[3, 2], sharey="row", layout="constrained")
for trial, (losses, picture) in zip(trials.index, axes.T):
    sweep.history(trial)[["loss_d", "loss_g"]].plot(ax=losses, title=f"tau {trials['params.tau'][trial]:g}")
    picture.imshow(plt.imread(io.BytesIO(sweep.picture(trial).png)), cmap="gray")
    picture.axis("off")
figure.savefig("trials.png", dpi=100)
