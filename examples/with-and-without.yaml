# yaml-language-server: $schema=sweep.schema.json
# Translates edges of shoes and bags to photos, with and without DivCo's contrastive term. docs/scripts/contrast draws the README's picture from it.
apiVersion: divco/v1
kind: Sweep
metadata: {name: with-and-without}
spec:
  seed: 42
  method: grid
  parameters:
    objective: {values: [none, divco]}
  trial:
    task: paired
    dataset: {name: edges-to-fashion}
    model: {architecture: modulated_unet, width: 16}
    optimizer: {average: 0.999}
    adversarial: hinge
    augment: true
    extra_code: false
    batch_size: 8
    negatives: 4
    lambda_l1: 2    # with the default of 10, all images stay close to the one real photo
    steps: 1000
