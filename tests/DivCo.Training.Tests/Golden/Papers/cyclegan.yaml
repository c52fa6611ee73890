apiVersion: divco/v1
kind: Sweep
metadata: {name: cyclegan}
spec:
  trial:
    task: unpaired
    objective: none
    dataset: {name: sneakers-to-boots}
    model: {generator: generator.pt2, reverse_generator: reverse_generator.pt2, discriminator: discriminator.pt2, latent_dim: 0}
    optimizer: {lr: 0.0002, beta1: 0.5, beta2: 0.999, weight_decay: 0, average: 0, schedule: linear}
    adversarial: lsgan
    lambda_l1: 10
    lambda_identity: 0.5
    batch_size: 2
    shards: {data: 1}
    steps: 3
