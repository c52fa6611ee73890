apiVersion: divco/v1
kind: Sweep
metadata: {name: golden-pairs}
spec:
  trial:
    task: paired
    dataset: {name: image-folder, path: images, load_size: 128, flip: false, direction: AtoB}
    model: {image_size: 128, channels: 1, width: 2, latent_dim: 8, architecture: bicycle_gan}
    optimizer: {lr: 0.0002, beta1: 0.5, beta2: 0.999, weight_decay: 0, average: 0, schedule: constant}
    checkpoint: {every: 200, keep_last: 2, keep_best: 1}
    shards: {data: 1, negatives: 1}
    seed: 1
    steps: 1
    batch_size: 1
    precision: float32
    report_every: 10
    objective: divco
    lambda_contra: 0.3
    tau: 1
    radius: 0.01
    negatives: 10
    contrast_every: 1
    feature_norm: false
    contrastive_reduction: mean
    extra_code: false
    adversarial: lsgan
    encoder: vae
    lambda_l1: 10
    lambda_kl: 0.01
