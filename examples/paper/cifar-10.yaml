# yaml-language-server: $schema=../sweep.schema.json
# DivCo on CIFAR-10 with the settings of the released code. The baseline `none` is the same GAN without the contrastive loss.
# Needs a GPU. examples/paper/run also trains mode seeking, and prints the table. docs/paper.md lists what still differs.
apiVersion: divco/v1
kind: Sweep
metadata: {name: paper-cifar-10}
spec:
  seed: 1
  method: grid
  goal: frechet_distance
  parameters:
    diversity_loss: {values: [divco, none]}
    seed: {values: [1, 2, 3]}
  trial:
    dataset: {name: cifar-10}         # or image files: {name: image-folder, path: cifar-10, images: "{train|test}/{class}/*", validation: 0}
    model: {image_size: 32, width: 128, latent_dim: 100, feature_dim: 128, norm: batch}
    batch_size: 32
    steps: 312400                     # 200 epochs
    shards: {data: 1}                 # batch norm sees the whole batch; to share it among workers, add negatives: 2 or 5
    checkpoint: {every: 15620}
    evaluation: {every: 62480, samples: 10000}
    adversarial: bce
    extra_code: true
    negatives: 10
    radius: 0.001
    tau: 1
    contrast_every: 1
    feature_norm: false
    contrastive_reduction: sum
    # The released code adds two adversarial losses, and we take their mean. So both weights are half of theirs: 1 and 1e-4.
    lambda_contra: 0.5
    optimizer: {lr: 2e-4, weight_decay: 5e-5}
