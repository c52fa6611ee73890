# yaml-language-server: $schema=../sweep.schema.json
# Translates between summer and winter with the published settings of DivCo: 1,200 epochs, in which one batch in three trains all networks.
# The baseline `latent_regression` is DRIT. For cats and dogs, set path: cat2dog and lambda_contra: 0.1. Needs a GPU.
apiVersion: divco/v1
kind: Sweep
metadata: {name: paper-yosemite}
spec:
  seed: 1
  method: grid
  metric: {name: frechet_distance}
  parameters:
    objective: {values: [divco, latent_regression]}
    seed: {values: [1, 2, 3]}
  trial:
    task: unpaired
    dataset: {name: image-folder, path: summer2winter_yosemite}
    model: {image_size: 256}
    steps: 248000
    optimizer: {schedule: linear}
    checkpoint: {every: 8000}
    evaluation: {every: 80000, samples: 1000, images_per_step: 100}
    # As in the released code, which compares the features of DRIT's attribute encoder.
    encoder: attribute
    extra_code: true
    contrast_every: 1
    feature_norm: false
