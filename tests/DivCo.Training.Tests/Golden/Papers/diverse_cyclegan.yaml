apiVersion: divco/v1
kind: Sweep
metadata: {name: diverse-cyclegan}
spec:
  trial:
    task: unpaired
    objective: divco
    dataset: {name: sneakers-to-boots}
    model:
      generator: generator.pt2
      reverse_generator: reverse_generator.pt2
      discriminator: discriminator.pt2
      reverse_discriminator: reverse_discriminator.pt2
      latent_dim: 3
    optimizer: {lr: 0.0002, beta1: 0.5, beta2: 0.999, weight_decay: 0, average: 0, schedule: constant}
    adversarial: lsgan
    lambda_l1: 10
    lambda_contra: 3
    lambda_ms: 0.1
    losses: {mean: {file: mean.pt2, weight: 2}}
    extra_code: true
    negatives: 2
    contrast_every: 1
    tau: 0.5
    feature_norm: true
    contrastive_reduction: mean
    batch_size: 2
    shards: {data: 1, negatives: 1}
    steps: 3
