apiVersion: divco/v1
kind: Sweep
metadata: {name: pix2pix}
spec:
  trial:
    task: paired
    objective: none
    dataset: {name: fills}
    model: {generator: generator.pt2, discriminator: discriminator.pt2, latent_dim: 0}
    optimizer: {lr: 0.0002, beta1: 0.5, beta2: 0.999, weight_decay: 0, average: 0, schedule: constant}
    adversarial: bce
    lambda_l1: 100
    batch_size: 4
    shards: {data: 1}
    steps: 3
