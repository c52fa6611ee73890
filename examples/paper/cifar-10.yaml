# yaml-language-server: $schema=../sweep.schema.json
# DivCo on CIFAR-10 with the published settings: DCGAN of width 128, batches of 32, 200 epochs. The baseline `none` is the same GAN without the contrastive term. Needs a GPU.
apiVersion: divco/v1
kind: Sweep
metadata: {name: paper-cifar-10}
spec:
  seed: 1
  method: grid
  metric: {name: frechet_distance}
  parameters:
    objective: {values: [divco, none]}
    seed: {values: [1, 2, 3]}
  trial:
    dataset: {name: cifar-10}
    steps: 312400
    shards: {data: 1}                 # batch norm sees the whole batch
    checkpoint: {every: 15620}        # ten epochs
    evaluation: {every: 62480, samples: 10000, images_per_step: 500}
    # As in the released code: the discriminator judges images of two latent codes, and the contrastive loss is summed over the batch, without scaling
    # the features. The released code adds the two adversarial losses. Ours is their mean, so the weight is half as large.
    extra_code: true
    contrast_every: 1
    feature_norm: false
    contrastive_reduction: sum
    lambda_contra: 0.5
