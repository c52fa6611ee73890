"""Converts the generator in a folder from `divco export` to ONNX, with PyTorch's exporter.

    python -m divco.onnx FOLDER

Needs torch, onnx, onnxscript, onnxruntime and safetensors.
It runs the code in the folder, so only convert folders that you trust.
"""

import argparse
import io
import json
import pathlib
import runpy
import warnings
import zipfile

import onnx
import onnxruntime
import torch
from safetensors.torch import load_file

GRAPH = "generator.graph.pt2"
LARGER = (2, 3)  # factors of height and width; they differ, so that the exporter doesn't assume square images
TOLERANCE = 1e-3  # an eighth of the step between two 8-bit values in [-1, 1]

# The argument that switches an operator to evaluation, and its value there.
EVALUATION = {
    "batch_norm": ("training", False),
    "instance_norm": ("use_input_stats", False),
    "dropout": ("train", False),
    "feature_dropout": ("train", False),
    "alpha_dropout": ("train", False),
    "feature_alpha_dropout": ("train", False),
    "scaled_dot_product_attention": ("dropout_p", 0.0),
}


def export(folder, generator=None):
    """Writes generator.onnx into `folder`, or a_to_b.onnx and b_to_a.onnx for the task unpaired. Returns the paths.

    The batch size is free, unless a warning says that it's 1.
    Height and width are free if the network takes an image and accepts a larger one.

    If you trained your own generator, `generator` may be an instance of its class.
    It gets the trained weights, and replaces the graph in the folder.
    That graph has every size that your code read from an image as a constant, so the class may allow other sizes where
    the graph doesn't.

    A network with noise layers draws new noise in each call, so its images can't be compared with PyTorch's.
    That gives a warning.

    Raises ValueError if the folder has no generator, and RuntimeError if ONNX Runtime computes other images than
    PyTorch.
    """
    folder = pathlib.Path(folder)
    if (folder / GRAPH).exists():
        networks = _own(folder, generator)
        about = {}
    elif generator is not None:
        raise ValueError(
            f"{folder} has no {GRAPH}, so it isn't from a trial with your own generator; leave out `generator`"
        )
    elif (folder / "generator.py").exists():
        facts = json.loads((folder / "model.json").read_text())
        networks = _built_in(folder, facts)
        about = {"task": facts["task"], "class_names": json.dumps(facts["class_names"] or [])}
        if facts["attributes"]:
            about["attributes"] = json.dumps(facts["attributes"])
    else:
        raise ValueError(f"{folder} has neither generator.py nor {GRAPH}; expected a folder that `divco export` wrote")

    for name, (network, inputs) in networks.items():
        try:
            model = _convert(network, inputs, has_free_rows=True)
        except (
            torch.onnx.OnnxExporterError
        ):  # StyleGAN2's convolutions may have a group for each row, but ONNX needs a fixed number of groups
            model = _convert(network, inputs, has_free_rows=False)
            warnings.warn(
                f"{name} takes exactly one row, because ONNX can't express this network for any number of rows",
                stacklevel=2,
            )
        onnx.helper.set_model_props(model, about)
        onnx.save(model, folder / name)
    return [folder / name for name in networks]


class _Call(torch.nn.Module):
    """A network with some of its arguments fixed. `call` gets the network and the remaining inputs."""

    def __init__(self, network, call):
        super().__init__()
        self.network = network
        self.call = call
        self.training = False

    def forward(self, *inputs):
        return self.call(self.network, *inputs)


def _built_in(folder, facts):
    """Returns {name of the file: (network, {name of an input: one row of it})}."""
    network = runpy.run_path(str(folder / "generator.py"))["load"](folder)
    latents = torch.zeros(facts["latent_dim"])
    if facts["task"] == "class_conditional":
        labels = torch.zeros(facts["classes"]) if facts["attributes"] else torch.tensor(0)
        return {"generator.onnx": (network, {"latents": latents, "labels": labels})}

    image = torch.zeros(facts["input_channels"], *facts["image_size"])
    inputs = {"image": image, "latents": latents}
    if facts["task"] == "unpaired":
        return {
            "a_to_b.onnx": (_Call(network, lambda translate, *given: translate(*given, to="b")), inputs),
            "b_to_a.onnx": (_Call(network, lambda translate, *given: translate(*given, to="a")), inputs),
        }
    if facts["latent_dim"] == 0:
        return {
            "generator.onnx": (
                _Call(network, lambda generate, given: generate(given, given.new_zeros(given.shape[0], 0))),
                {"image": image},
            )
        }
    return {"generator.onnx": (network, inputs)}


def _own(folder, generator):
    """Like _built_in. The inputs keep the names, order and shapes that they have in the user's `forward`."""
    program = _load_graph(folder / GRAPH)
    values = {node.name: node.meta["val"] for node in program.graph.find_nodes(op="placeholder")}
    inputs = {
        name: torch.zeros(_row_shape(values[name]), dtype=values[name].dtype)
        for name in program.graph_signature.user_inputs
    }
    network = _in_evaluation(program) if generator is None else generator.eval()
    network.load_state_dict(load_file(folder / "generator.safetensors"))
    return {"generator.onnx": (network, inputs)}


def _load_graph(path):
    """Checkpoints leave out a graph's example inputs, which are pickled.

    PyTorch needs their entry, but it may be empty.
    """
    content = io.BytesIO(path.read_bytes())
    with zipfile.ZipFile(content, "a") as archive:
        archive.writestr(f"{archive.namelist()[0].split('/')[0]}/data/sample_inputs/model.pt", b"")
    content.seek(0)
    return torch.export.load(content)


def _row_shape(value):
    return [int(size) for size in value.shape[1:]]


def _in_evaluation(program):
    """Returns the network of a graph that was exported for training, with running statistics and without dropout."""
    traced = program.module(check_guards=False)
    for node in traced.graph.nodes:
        if not isinstance(node.target, torch._ops.OpOverload):
            continue
        switch, value = EVALUATION.get(node.target.overloadpacket.__name__.rstrip("_"), (None, None))
        given = dict(zip((argument.name for argument in node.target._schema.arguments), node.args))
        if "running_mean" in given and given["running_mean"] is None:
            continue  # a norm without running statistics always uses those of its input
        if switch in given:
            node.update_arg(list(given).index(switch), value)
        elif switch in node.kwargs:
            node.update_kwarg(switch, value)
    traced.recompile()
    traced._forward_pre_hooks.clear()  # they refuse other sizes than those of the training
    return traced


def _convert(network, inputs, has_free_rows):
    """Returns the ONNX model of a network, after comparing its images with PyTorch's."""
    rows = list(inputs.values())
    scale = LARGER if _takes_larger_images(network, rows) else (1, 1)
    free = {0: "rows"} if has_free_rows else {}
    shapes = [{**free, 2: "height", 3: "width"} if scale != (1, 1) and _is_image(row) else free for row in rows]
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*The axis name")  # inputs share the axis "rows" on purpose
        program = torch.onnx.export(
            _Call(network, lambda generate, *given: generate(*given)),
            _batch(rows, 2 if has_free_rows else 1, scale),
            input_names=list(inputs),
            output_names=["images"],
            dynamic_shapes=(tuple(shapes),),
            dynamo=True,
            verbose=False,
        )
    model = program.model_proto
    session = onnxruntime.InferenceSession(model.SerializeToString(), providers=["CPUExecutionProvider"])
    for batch in _batch(rows, 1, (1, 1)), _batch(rows, 3 if has_free_rows else 1, scale[::-1]):
        found = session.run(None, {name: tensor.numpy() for name, tensor in zip(inputs, batch)})[0]
        if any(node.op_type.startswith(("Random", "Bernoulli")) for node in model.graph.node):
            warnings.warn(
                "the network draws noise, so the images of ONNX Runtime weren't compared with PyTorch's", stacklevel=2
            )
            break
        error = (torch.from_numpy(found) - _run(network, batch)).abs().max().item()
        if not error <= TOLERANCE:
            raise RuntimeError(
                f"the images of ONNX Runtime and PyTorch differ by {error:.2g}, expected at most {TOLERANCE}; "
                "use the PyTorch model instead"
            )
    return model


def _takes_larger_images(network, rows):
    """Returns True if the generated image grows with the given one."""
    count, channels, height, width = _run(network, _batch(rows, 2, (1, 1))).shape
    try:
        return _run(network, _batch(rows, 2, LARGER)).shape == (count, channels, height * LARGER[0], width * LARGER[1])
    except (RuntimeError, ValueError, AssertionError):
        return False


def _is_image(row):
    return row.dim() == 3 and row.shape[1] > 1


def _batch(rows, count, scale):
    """Returns `count` random rows for each input. `scale` multiplies the height and width of images."""
    random = torch.Generator().manual_seed(count)

    def draw(row):
        if not row.is_floating_point():
            return row.new_zeros(count, *row.shape)
        shape = (row.shape[0], row.shape[1] * scale[0], row.shape[2] * scale[1]) if _is_image(row) else row.shape
        return torch.rand(count, *shape, generator=random) * 2 - 1

    return tuple(map(draw, rows))


def _run(network, batch):
    """Calls a network on copies of its buffers and inputs, because it may change them: spectral norm does, in a graph
    for training.
    """
    with torch.no_grad():
        buffers = {name: buffer.clone() for name, buffer in network.named_buffers()}
        return torch.func.functional_call(network, buffers, tuple(tensor.clone() for tensor in batch))


def _describe(value):
    return (
        f"{value.name} "
        f"[{', '.join(axis.dim_param or str(axis.dim_value) for axis in value.type.tensor_type.shape.dim)}]"
    )


def main():
    parser = argparse.ArgumentParser(prog="python -m divco.onnx", description=__doc__.splitlines()[0])
    parser.add_argument("folder", help="a folder that `divco export` wrote")
    try:
        paths = export(parser.parse_args().folder)
    except ValueError as error:
        parser.error(str(error))
    for path in paths:
        print(f"{path} takes {', '.join(map(_describe, onnx.load(path).graph.input))}")


if __name__ == "__main__":
    main()
