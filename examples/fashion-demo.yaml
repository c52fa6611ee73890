# yaml-language-server: $schema=sweep.schema.json
# Three trials on Fashion-MNIST that differ in lambda_contra, tau and radius. For two CPU cores: a trial of 800 steps takes about 45 s on two
# devices, and generates clear garments that differ within a row.
apiVersion: divco/v1
kind: Sweep
metadata: {name: fashion-demo}
spec:
  seed: 42
  method: random
  metric: {name: image_distance}   # realism and fit to the condition: lower is better
  parameters:
    lambda_contra: {distribution: log_uniform, min: 0.1, max: 10}
    tau: {distribution: uniform, min: 0.2, max: 1}
    radius: {distribution: log_uniform, min: 0.001, max: 0.5}   # R: the largest distance between the latents of a positive and its query
  limits: {max_trials: 3, max_concurrent: 1}
  resources: {workers: 2}
  trial:
    task: class_conditional
    objective: divco
    dataset: {name: fashion-mnist}
    model: {width: 16}
    optimizer: {lr: 1e-3, average: 0.999}   # images are generated from an average of the last weights
    batch_size: 32
    negatives: 4
    steps: 800
    shards: {data: 2}
    checkpoint: {every: 400}
