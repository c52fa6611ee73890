"""Published GANs with small networks in the shape of their papers, for grey images of 32 x 32.

Each has a `main`. Its loader's batches are images with their classes, or else pairs of images.
"""


def minimize(loss, optimizer):
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()
