# Replaces these settings of examples/paper/yosemite.yaml.
spec:
  trial:
    dataset: {name: image-folder, path: images, load_size: 256, flip: false}
    model: {image_size: 256, channels: 1, width: 2}
    content_updates: 1   # the other two only train the content discriminator on other images
