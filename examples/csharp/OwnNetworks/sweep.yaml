# Searches the weight, the temperature and the radius of DivCo's loss for the networks in Networks.cs.
apiVersion: divco/v1
kind: Sweep
metadata: {name: colours}
spec:
  seed: 1
  parameters:
    lambda_contra: {distribution: log_uniform, min: 0.3, max: 3}
    tau: {distribution: log_uniform, min: 0.1, max: 1}
    radius: {distribution: log_uniform, min: 0.01, max: 0.5}
  limits: {max_trials: 4}
  trial:
    task: paired
    dataset: {name: image-folder, path: pairs, input_half: left}
    model: {generator: UNet, discriminator: PatchCritic, image_size: 32, channels: 3, input_channels: 3, latent_dim: 4}
    arguments: {width: 16}   # for the constructors
    lambda_l1: 1
    optimizer: {lr: 1e-3}
    batch_size: 8
    negatives: 3
    steps: 600
