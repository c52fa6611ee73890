apiVersion: divco/v1
kind: Sweep
metadata: {name: biggan}
spec:
  trial:
    task: class_conditional
    objective: none
    extra_code: false
    dataset: {name: modes}
    model: {generator: generator.pt2, discriminator: discriminator.pt2, latent_dim: 9}
    optimizer: {lr: 0.00005, lr_discriminator: 0.0002, beta1: 0, beta2: 0.999, average: 0.9999, weight_decay: 0, schedule: constant}
    adversarial: hinge
    discriminator_updates: 2
    batch_size: 4
    shards: {data: 1}
    steps: 3
