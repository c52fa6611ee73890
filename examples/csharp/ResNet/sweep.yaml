# yaml-language-server: $schema=../../sweep.schema.json
# A ResNet with spectral norm, a projection discriminator and an auxiliary classifier, whose weight is searched. In this folder:
#   dotnet build -o out && divco run sweep.yaml --networks out
apiVersion: divco/v1
kind: Sweep
metadata: {name: resnet}
spec:
  seed: 1
  method: grid
  parameters:
    losses.g_class.weight: {values: [0, 0.1]}
  trial:
    dataset: {name: modes}             # synthetic, so there's nothing to download
    model: {generator: ResNetGenerator, discriminator: ProjectionCritic, losses: ClassifierLosses, latent_dim: 16}
    arguments: {width: 8}              # for the constructors
    adversarial: hinge
    optimizer: {lr: 1e-3, beta1: 0, beta2: 0.9}
    batch_size: 16
    negatives: 4
    shards: {data: 1, negatives: 2}
    steps: 300
