# Learns to translate one kind of your images into another without pairs, such as summer into winter. Put both kinds beside this file:
#
#   seasons/trainA/*.jpg
#   seasons/trainB/*.jpg
#
# Then 'divco generate SWEEP/0 --input photo.jpg' translates a new image of A into B. For two CPU cores: some minutes.
apiVersion: divco/v1
kind: Sweep
metadata: {name: seasons}
spec:
  seed: 42
  resources: {workers: 2}
  trial:
    task: unpaired
    dataset:
      name: image-folder
      path: seasons            # relative to this file, or absolute
      # flip: true             # also trains on mirrored images; not for letters or maps
    model: {image_size: 32, width: 8}    # up to 1024, or [height, width], and width 32 or 64, with a GPU
    optimizer: {lr: 5e-4}
    optimizers: {D_content: {lr: 2e-4}}
    batch_size: 4
    negatives: 4
    steps: 240
    shards: {data: 2}
    checkpoint: {every: 120}
