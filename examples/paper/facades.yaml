# yaml-language-server: $schema=../sweep.schema.json
# Translates labels of facades to photos with the published settings of DivCo: 256 x 256, one condition a step, 400 epochs, and a learning rate that
# falls over the second half. The baseline `latent_regression` is BicycleGAN. For maps, set path: maps and steps: 219200. Needs a GPU.
apiVersion: divco/v1
kind: Sweep
metadata: {name: paper-facades}
spec:
  seed: 1
  method: grid
  metric: {name: l1_best_of_20}
  parameters:
    objective: {values: [divco, latent_regression]}
    seed: {values: [1, 2, 3]}
  trial:
    task: paired
    dataset: {name: image-folder, path: facades, direction: BtoA}   # the photo is the left half, the labels are the right one
    model: {image_size: 256}
    steps: 80000                      # each uses two of the 400 pairs
    optimizer: {schedule: linear}
    checkpoint: {every: 4000}
    evaluation: {every: 20000, samples: 1000, images_per_step: 100}
    # As in the released code, which compares the features of BicycleGAN's encoder.
    encoder: vae
    extra_code: false
    contrast_every: 1
    feature_norm: false
    tau: 1
