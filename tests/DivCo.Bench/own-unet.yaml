# For 'divco-bench own-networks' and 'growth': the U-Net of tests/DivCo.TestNetworks, with the step of PlainLoop.cs.
apiVersion: divco/v1
kind: Sweep
metadata: {name: own-unet}
spec:
  trial:
    task: paired
    dataset: {name: fills}
    model: {generator: Skips, discriminator: Patches, image_size: 32, channels: 1, input_channels: 1, latent_dim: 8}
    arguments: {width: 4}
    batch_size: 2
    shards: {data: 1}
    adversarial: bce
    diversity_loss: divco
    negatives: 2
    contrast_every: 1
    extra_code: false
    steps: 10000
