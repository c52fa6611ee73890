# yaml-language-server: $schema=../sweep.schema.json
# Translates between summer and winter with the settings of DivCo's released code. The baseline `latent_regression` is DRIT.
# The paper's cats and dogs need other networks, which we don't have. Needs a GPU. docs/paper.md lists what still differs.
apiVersion: divco/v1
kind: Sweep
metadata: {name: paper-yosemite}
spec:
  seed: 1
  method: grid
  goal: frechet_distance
  parameters:
    diversity_loss: {values: [divco, latent_regression]}
    seed: {values: [1, 2, 3]}
  trial:
    task: unpaired
    dataset:
      name: image-folder
      path: summer2winter_yosemite
      input: "{train|test}A/*"        # the paper measures on the test images
      target: "{train|test}B/*"
      load_size: 256
      flip: true
      validation: 0
    model: {image_size: 216, width: 64, latent_dim: 8}
    batch_size: 1                     # one condition; a batch has two images of each domain
    steps: 248000                     # 1,200 epochs, in which one batch in three trains all networks
    content_updates: 3
    optimizer: {lr: 1e-4, weight_decay: 1e-4, schedule: linear, decay_from: 124000}
    optimizers: {D_content: {lr: 4e-5, max_grad_norm: 5}}
    checkpoint: {every: 8000}
    evaluation: {every: 80000, samples: 1000}
    adversarial: bce
    extra_code: false
    lambda_l1: 10
    lambda_kl: 0.01
    # The contrastive loss. Its weight is the default, 1: if this file set lambda_contra, the baseline would get this loss too.
    encoder: attribute
    negatives: 10
    radius: 0.01
    tau: 1
    contrast_every: 1
    feature_norm: false
