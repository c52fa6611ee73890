# yaml-language-server: $schema=../sweep.schema.json
# Translates labels of facades to photos with the settings of DivCo's released code. The baseline `latent_regression` is BicycleGAN.
# For maps, set path: maps, images: "{train|val}/*", steps: 219200 and decay_from: 109600.
# Needs a GPU. docs/paper.md lists what still differs.
apiVersion: divco/v1
kind: Sweep
metadata: {name: paper-facades}
spec:
  seed: 1
  method: grid
  goal: l1_best_of_20
  parameters:
    diversity_loss: {values: [divco, latent_regression]}
    seed: {values: [1, 2, 3]}
  trial:
    task: paired
    dataset:
      name: image-folder
      path: facades
      images: "{train|test}/*"        # the paper measures on the test images
      input_half: right               # the labels
      load_size: 286
      flip: true
      validation: 0
    model: {image_size: 256, width: 64, latent_dim: 8, architecture: bicycle_gan}
    batch_size: 1                     # one condition; a step takes two pairs
    steps: 80000                      # 400 epochs
    optimizer: {lr: 2e-4, weight_decay: 0, schedule: linear, decay_from: 40000}
    checkpoint: {every: 4000}
    evaluation: {every: 20000, samples: 1000}
    adversarial: lsgan
    extra_code: false
    lambda_l1: 10
    lambda_kl: 0.01
    # The contrastive loss. Its weight is the default, 0.3: if this file set lambda_contra, the baseline would get this loss too.
    # The released code computes this loss, but never trains with it. We do, as the paper describes.
    encoder: vae
    negatives: 10
    radius: 0.01
    tau: 1
    contrast_every: 1
    feature_norm: false
