# Replaces these settings of examples/paper/facades.yaml.
spec:
  trial:
    dataset: {name: image-folder, path: images, load_size: 128, flip: false}
    model: {image_size: 128, channels: 1, width: 2}
