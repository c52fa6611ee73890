# Learns to translate your images, such as sketches to photos. Put the pairs beside this file, each in one file with the input left of its target:
#
#   pairs/train/*.png
#
# Then 'divco generate SWEEP/0 --input sketch.png --count 8' translates a new image in several ways. For two CPU cores: a minute or two.
apiVersion: divco/v1
kind: Sweep
metadata: {name: pairs}
spec:
  seed: 42
  resources: {workers: 2}
  trial:
    task: paired
    dataset:
      name: image-folder
      path: pairs              # relative to this file, or absolute
      input_half: left         # for separate files, write patterns into input and target instead
      # flip: true             # also trains on mirrored pairs; not for letters or maps
    model: {image_size: 32, width: 16}   # up to 1024, or [height, width], with a GPU
    optimizer: {lr: 5e-4}
    batch_size: 8
    negatives: 4
    steps: 300
    shards: {data: 2}
    checkpoint: {every: 100}
