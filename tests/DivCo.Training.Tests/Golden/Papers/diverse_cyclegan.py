"""CycleGAN with latents and dropout, DivCo's contrastive term, mode seeking and an own loss. The two directions have networks of other widths."""
import torch
from torch import nn
from torch.nn import functional as F

import paper
from cyclegan import adam, cost, create_discriminator

LATENTS, TAU = 3, 0.5


class Generator(nn.Module):
    def __init__(self, width):
        super().__init__()
        self.net = nn.Sequential(
            nn.Conv2d(1 + LATENTS, width, 3, 1, 1), nn.BatchNorm2d(width), nn.ReLU(), nn.Dropout(0.25), nn.Conv2d(width, 1, 3, 1, 1), nn.Tanh())

    def forward(self, images, latents):
        return self.net(torch.cat([images, latents[:, :, None, None].expand(-1, -1, 32, 32)], 1))


class MeanLogit(nn.Module):
    update = "both"

    def forward(self, generated, condition, generated_outputs, real_outputs):
        return (generated_outputs - real_outputs).flatten(1).mean(1).square() + (generated * condition).flatten(1).mean(1)


def create():
    return dict(generator=Generator(4), reverse_generator=Generator(6), discriminator=create_discriminator(4), reverse_discriminator=create_discriminator(2))


def export(**networks):
    from divco.losses import save_loss
    from divco.networks import save_network
    images = torch.randn(2, 1, 32, 32)
    for prefix in ("", "reverse_"):
        save_network(networks[f"{prefix}generator"], (images, torch.randn(2, LATENTS)), f"{prefix}generator.pt2")
        save_network(networks[f"{prefix}discriminator"], (images,), f"{prefix}discriminator.pt2", features="5")
    logits = networks["discriminator"](images)
    save_loss(MeanLogit(), "mean.pt2", generated=images, condition=images, generated_outputs=logits, real_outputs=logits)


def step(inputs, generator, reverse_generator, discriminator, reverse_discriminator):
    a, b, z = inputs["(batch, 0)"]                          # the latents: queries, positives, two negatives and second codes
    terms, loss_d, own_d = dict.fromkeys(["adv", "cycle", "contra", "ms", "mean"], 0), 0, 0
    for there, back, judge, source, real, names in (
            (generator, reverse_generator, discriminator, a, b, "BA"), (reverse_generator, generator, reverse_discriminator, b, a, "AB")):
        paper.use_masks(there, inputs[f"(GeneratorDropout, {names[0]}, 0)"])
        images = there(source.repeat(5, 1, 1, 1), z)
        query, *_, second = images.chunk(5)
        judged = torch.cat([query, second])
        paper.use_masks(back, inputs[f"(CycleDropout, {names[1]}, 0)"])
        anchor, *others = F.normalize(judge[:5](images).flatten(1)).chunk(5)[:4]
        similarities = torch.stack([(anchor * other).sum(1) for other in others], 1)

        terms["adv"] += cost(judge(judged), 1)
        terms["cycle"] += F.l1_loss(back(query, torch.zeros(2, LATENTS)), source)
        terms["contra"] += F.cross_entropy(similarities / TAU, torch.zeros(2, dtype=torch.long))
        terms["ms"] += 1 / (F.l1_loss(query, second) / F.l1_loss(z[:2], z[-2:]) + 1e-5)
        terms["mean"] += MeanLogit()(query, source, judge(query), judge(real)).mean()
        own_d += MeanLogit()(query.detach(), source, judge(query.detach()), judge(real)).mean()
        loss_d += (cost(judge(real), 1) + cost(judge(judged.detach()), 0)) / 2

    loss_g = terms["adv"] + 10 * terms["cycle"] + 3 * terms["contra"] + 0.1 * terms["ms"] + 2 * terms["mean"]
    losses = {f"loss_{name}": term for name, term in terms.items()} | dict(loss_g=loss_g)
    paper.update(adam(generator, reverse_generator), loss_g, losses, generator=generator, reverse_generator=reverse_generator)
    loss_d = loss_d + 2 * own_d
    paper.update(
        adam(discriminator, reverse_discriminator), loss_d, dict(loss_d=loss_d, loss_mean_d=own_d),
        discriminator=discriminator, reverse_discriminator=reverse_discriminator)
    paper.join_updates()
