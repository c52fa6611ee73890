using DivCo.Engine.Checkpoints;
using DivCo.Engine.RandomNumbers;
using DivCo.Platform;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests;

public sealed class LargeTensorTests
{
    [Fact]
    public void Weights_drawn_in_pieces_are_those_of_their_positions()
    {
        const int Length = (2 * Pieces.Length) + 4099;
        const uint NumberOfName = 0xF20C3F36; // FNV-1a of "w"
        var layout = new TensorLayout([new TensorSpec("w", [Length], InitialValue.Normal(0.02))]);
        var stream = new PhiloxSequence(7, StreamPurpose.InitialWeight);

        using var drawn = InitialWeights.Create(layout, 7, ComputeDevice.Cpu);

        var uniforms = Enumerable
            .Range(0, Length)
            .Select(i => PhiloxSequence.ToUniform(stream.Bits(0, NumberOfName, 0, (uint)i)));
        Assert.True(
            drawn.ValuesOf(0).SequenceEqual([.. uniforms.Select(u => (float)(0.02 * NormalDistribution.Quantile(u)))])
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public void A_tensor_of_more_than_2_GiB_is_written_read_and_uploaded()
    {
        const int Length = (1 << 29) + 16;
        using var tensors = new FlatTensors(
            new TensorLayout([new TensorSpec("w", [Length], InitialValue.Constant(0))]),
            ComputeDevice.Cpu
        );
        using var file = new FileStream(
            Path.GetTempFileName(),
            FileMode.Open,
            FileAccess.ReadWrite,
            FileShare.None,
            0,
            FileOptions.DeleteOnClose
        );
        var canonical = new CanonicalFile([tensors]);
        tensors.Write(Length - 1, [5]);

        canonical.Write(file);
        file.Position = 0;
        var records = Safetensors.Read(file, canonical.Bytes);
        tensors.Clear();
        canonical.Assign(records);
        file.Position = 0;
        Safetensors.Write(file, records);

        Assert.Equal(canonical.Bytes, file.Position);
        var values = LibTorch.Elements<float>(tensors.Buffer);
        Assert.Equal((Length, 5f), (values.Length, values[^1]));
    }
}
