apiVersion: divco/v1
kind: Sweep
metadata: {name: spade}
spec:
  trial:
    task: paired
    objective: none
    extra_code: false
    dataset: {name: fills}
    model: {generator: generator.pt2, discriminator: discriminator.pt2, latent_dim: 8}
    optimizer: {lr: 0.0001, lr_discriminator: 0.0004, beta1: 0, beta2: 0.999, average: 0, weight_decay: 0, schedule: constant}
    adversarial: hinge
    lambda_l1: 0
    losses: {matching: {file: matching.pt2, weight: 10}, perceptual: {file: perceptual.pt2, weight: 10}}
    batch_size: 4
    shards: {data: 1}
    steps: 3
