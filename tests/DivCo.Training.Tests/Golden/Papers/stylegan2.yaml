apiVersion: divco/v1
kind: Sweep
metadata: {name: stylegan2}
spec:
  trial:
    objective: none
    extra_code: false
    dataset: {name: modes}
    model: {generator: generator.pt2, discriminator: discriminator.pt2, latent_dim: 8}
    optimizer: {lr: 0.0025, beta1: 0, beta2: 0.99, weight_decay: 0, average: 0.999, schedule: constant}
    adversarial: bce
    r1: 10
    batch_size: 8
    shards: {data: 1}
    steps: 3
