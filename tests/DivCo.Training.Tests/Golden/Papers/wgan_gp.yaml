apiVersion: divco/v1
kind: Sweep
metadata: {name: wgan-gp}
spec:
  trial:
    task: class_conditional
    objective: none
    extra_code: false
    dataset: {name: modes}
    model: {generator: generator.pt2, discriminator: discriminator.pt2, latent_dim: 10}
    optimizer: {lr: 0.0001, beta1: 0, beta2: 0.9, average: 0, weight_decay: 0, schedule: constant}
    adversarial: wasserstein
    gradient_penalty: 10
    discriminator_updates: 5
    batch_size: 4
    shards: {data: 1}
    steps: 3
