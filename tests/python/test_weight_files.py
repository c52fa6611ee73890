"""Tests how the package reads and writes safetensors files."""

import io
import json

import pytest
import torch
from divco import features
from divco._client.weights import read_file
from divco._core import tensors


def write_like_the_program(path, weights):
    """Unlike the library, the program doesn't sort tensors by their types, so they may start at any byte."""
    header = {}
    content = b""
    for name, tensor in weights.items():
        header[name] = tensors.describe(name, tensor) | {"data_offsets": [len(content), len(content) + tensor.nbytes]}
        del header[name]["name"]
        content += tensors.to_bytes(tensor)
    text = json.dumps(header).encode()
    path.write_bytes(len(text).to_bytes(8, "little") + text + content)


@pytest.mark.parametrize("dtype", tensors.TYPES.values(), ids=str)
def test_every_type_of_a_checkpoint_loads_at_any_offset_and_outlives_its_file(tmp_path, dtype):
    values = torch.arange(20_000).remainder(7).to(dtype)
    weights = {"a": torch.tensor(True), "b": values, "c": torch.tensor(True), "d": values[3], "e": values[:0]}
    path = tmp_path / "G.safetensors"
    write_like_the_program(path, weights)

    found = read_file(path)
    path.write_bytes(bytes(path.stat().st_size))
    assert tensors.checksum_each(found) == tensors.checksum_each(weights)


def test_a_network_without_tensors_loads(tmp_path):
    write_like_the_program(tmp_path / "G.safetensors", {})
    assert read_file(tmp_path / "G.safetensors") == {}


@pytest.mark.parametrize("end", [0, 20, -1])
def test_a_truncated_export_is_named(tmp_path, end):
    path = tmp_path / "G.safetensors"
    write_like_the_program(path, {"a": torch.ones(3)})
    path.write_bytes(path.read_bytes()[:end])
    with pytest.raises(ValueError, match="G.safetensors is damaged"):
        read_file(path)


def test_a_network_for_features_keeps_its_weights_and_its_bytes(tmp_path):
    network = features.Classifier().to(memory_format=torch.channels_last)
    features.save(network, tmp_path / "first")
    with open(tmp_path / "first", "rb") as file:
        found = features.read(file)
    features.save(found, tmp_path / "second")

    torch.testing.assert_close(found.state_dict(), network.state_dict(), rtol=0, atol=0)
    assert not found.training
    assert (tmp_path / "first").read_bytes() == (tmp_path / "second").read_bytes()


@pytest.mark.parametrize(
    ("damage", "reason"),
    [
        (lambda valid: b"", "damaged"),
        (lambda valid: valid[:-1], "damaged"),
        (lambda valid: b"\xff" * 8 + valid[8:], "damaged"),
        (lambda valid: valid.replace(b"[16,3,3,3]", b"[99,9,9,9]"), "damaged"),
        (lambda valid: valid.replace(b"divco.features:Classifier", b"subprocess:Popen".ljust(25)), "names none"),
        (lambda valid: valid.replace(b"[16,3,3,3]", b"[3,16,3,3]"), "its tensors"),
        (lambda valid: valid.replace(b'"F32"', b'"I32"'), "its tensors"),
        (lambda valid: bytes(129 << 20), "at most"),
    ],
)
def test_features_that_are_damaged_or_name_other_code_are_refused(tmp_path, damage, reason):
    features.save(features.Classifier(), tmp_path / "valid")
    content = damage((tmp_path / "valid").read_bytes())
    with pytest.raises(ValueError, match=f"{reason}.*python -m divco.features"):
        features.read(io.BytesIO(content))
