# Replaces these settings of examples/paper/cifar-10.yaml.
spec:
  trial:
    dataset: {name: modes}
    model: {channels: 3, width: 4, latent_dim: 16, feature_dim: 4}
    batch_size: 4
