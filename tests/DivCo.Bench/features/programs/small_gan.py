"""The programs that jobs.py times: a small conditional GAN in plain PyTorch, under Ray Tune, Optuna and torchrun.

    small_gan.py ray|reusing_ray|optuna|study|ddp PHOTOS

Each imports only what it needs, because imports are much of the time to the first step.
"""

import os
import subprocess
import sys

CLASSES = 10
LATENT_DIM = 100
BATCH = 32
TRIALS = 8
SHORT_STEPS = 50
LONG_STEPS = 100
CHECKPOINT_EVERY = 50


def create_networks(width=32):
    import torch
    from torch import nn

    def double(inputs, outputs):
        return nn.BatchNorm2d(inputs), nn.ReLU(), nn.ConvTranspose2d(inputs, outputs, 4, 2, 1)

    def halve(inputs, outputs):
        return nn.Conv2d(inputs, outputs, 4, 2, 1), nn.LeakyReLU(0.2)

    class Generator(nn.Module):
        def __init__(self):
            super().__init__()
            self.start = nn.Linear(LATENT_DIM + CLASSES, 64 * width)
            self.body = nn.Sequential(*double(4 * width, 2 * width), *double(2 * width, width), *double(width, 3))

        def forward(self, latents, labels):
            return self.body(self.start(torch.cat([latents, labels], 1)).view(-1, 4 * width, 4, 4)).tanh()

    class Discriminator(nn.Module):
        def __init__(self):
            super().__init__()
            self.body = nn.Sequential(*halve(3, width), *halve(width, 2 * width), *halve(2 * width, 4 * width))
            self.logits = nn.Linear(64 * width, CLASSES)

        def forward(self, images, labels):
            return (self.logits(self.body(images).flatten(1)) * labels).sum(1)

    torch.manual_seed(0)
    return Generator(), Discriminator()


def create_optimizers(networks, lr):
    import torch

    return [torch.optim.Adam(network.parameters(), lr, (0.5, 0.999), fused=True) for network in networks]


def train_gan(networks, optimizers, images, numbers):
    """Trains both networks on one batch, and returns the generator's loss. They may have wrappers of DDP."""
    import torch
    from torch.nn.functional import one_hot, softplus

    def update(optimizer, loss):
        optimizer.zero_grad()
        loss.backward(inputs=optimizer.param_groups[0]["params"])
        optimizer.step()

    generator, discriminator = networks
    labels = one_hot(numbers, CLASSES).float()
    fakes = generator(torch.randn(len(images), LATENT_DIM), labels)
    real, fake = discriminator(torch.cat([images, fakes.detach()]), labels.repeat(2, 1)).chunk(2)
    update(optimizers[1], softplus(-real).mean() + softplus(fake).mean())
    unwrapped = getattr(discriminator, "module", discriminator)
    loss = softplus(-unwrapped(fakes, labels)).mean()
    update(optimizers[0], loss)
    return loss


def create_loader(photos):
    """Returns the batches of one process. All processes together take BATCH photos in each step."""
    import torch
    import torchvision

    dataset = torchvision.datasets.ImageFolder(photos, torchvision.transforms.ToTensor())
    rows = BATCH // int(os.environ.get("WORLD_SIZE", 1))
    return torch.utils.data.DataLoader(dataset, rows, shuffle=True, drop_last=True)


def draw_samples(generator):
    import torch

    with torch.no_grad():
        samples = generator.eval()(torch.randn(16 * CLASSES, LATENT_DIM), torch.eye(CLASSES).repeat(16, 1))
    generator.train()
    return samples


def create_loop(photos, lr=2e-4):
    """Returns the same training for divco."""
    import divco

    networks = create_networks()
    optimizers = create_optimizers(networks, lr)

    def train_step(batch):
        images, numbers = batch
        return train_gan(networks, optimizers, images * 2 - 1, numbers)

    def validate():
        return draw_samples(networks[0]) if os.environ["RANK"] == "0" else None

    return divco.Loop(train_step, create_loader(photos), validate=validate, validate_every=CHECKPOINT_EVERY)


def train(networks, photos, folder, steps, lr=2e-4):
    """Trains with checkpoints and sample pictures, and continues from the checkpoint in the folder."""
    import torch
    import torchvision

    generator, _ = networks
    optimizers = create_optimizers(networks, lr)
    parts = [*networks, *optimizers]
    checkpoint = f"{folder}/checkpoint.pt"
    os.makedirs(folder, exist_ok=True)
    done, states = torch.load(checkpoint) if os.path.exists(checkpoint) else (0, [])
    for part, state in zip(parts, states):
        part.load_state_dict(state)

    rank = int(os.environ.get("RANK", 0))
    if torch.distributed.is_initialized():
        networks = [torch.nn.parallel.DistributedDataParallel(network) for network in networks]
    torch.manual_seed(rank + done)
    for step, (images, numbers) in zip(range(done + 1, steps + 1), create_loader(photos)):
        loss = train_gan(networks, optimizers, images * 2 - 1, numbers)
        if rank > 0:
            continue
        with open(f"{folder}/metrics.jsonl", "a") as file:
            print(f'{{"step": {step}, "train_loss": {loss.item()}}}', file=file)
        if step % CHECKPOINT_EVERY == 0:
            torch.save((step, [part.state_dict() for part in parts]), f"{checkpoint}.new")
            os.replace(f"{checkpoint}.new", checkpoint)
            torchvision.utils.save_image(draw_samples(generator) / 2 + 0.5, f"{folder}/{step}.png")
    return loss.item()


def run_ray(photos, reuse_actors=False):
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    os.environ["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"  # only the loopback address
    os.environ["RAY_TRAIN_V2_ENABLED"] = "0"  # it needs more packages
    import ray
    from ray import tune

    def objective(config):
        folder = tune.get_context().get_trial_id()
        tune.report({"loss": train(create_networks(), photos, folder, SHORT_STEPS, config["lr"])})

    ray.init(num_cpus=2, num_gpus=0, include_dashboard=False, _node_ip_address="127.0.0.1", object_store_memory=10**8)
    tuner = tune.Tuner(
        objective,
        param_space={"lr": tune.loguniform(1e-4, 1e-3)},
        tune_config=tune.TuneConfig(num_samples=TRIALS, reuse_actors=reuse_actors),
        run_config=tune.RunConfig(storage_path=os.path.abspath("ray")),
    )
    sys.exit(tuner.fit().num_errors)


def run_reusing_ray(photos):
    run_ray(photos, reuse_actors=True)


def run_optuna(photos):
    one_thread = os.environ | {"OMP_NUM_THREADS": "1"}
    workers = [subprocess.Popen([sys.executable, __file__, "study", photos], env=one_thread) for _ in range(2)]
    sys.exit(any([worker.wait() for worker in workers]))


def run_study(photos):
    import optuna

    def objective(trial):
        lr = trial.suggest_float("lr", 1e-4, 1e-3, log=True)
        return train(create_networks(), photos, f"results/job/trials/{trial.number}", SHORT_STEPS, lr)

    storage = optuna.storages.JournalStorage(optuna.storages.journal.JournalFileBackend("journal"))
    sampler = optuna.samplers.RandomSampler()
    study = optuna.create_study(study_name="job", storage=storage, sampler=sampler, load_if_exists=True)
    study.optimize(objective, n_trials=TRIALS // 2)


def run_ddp(photos):
    from torch import distributed

    # Without a prefix for each start, restarted workers would connect to the addresses of the dead ones.
    store = distributed.TCPStore(os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))
    store = distributed.PrefixStore(os.environ["TORCHELASTIC_RESTART_COUNT"], store)
    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    distributed.init_process_group("gloo", store=store, rank=int(os.environ["RANK"]), world_size=2)
    train(create_networks(), photos, "results/job/trials/0", LONG_STEPS)
    distributed.destroy_process_group()


if __name__ == "__main__":
    globals()[f"run_{sys.argv[1]}"](sys.argv[2])
