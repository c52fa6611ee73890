using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// A layer of an exported network that needs random numbers: the mask of dropout, or noise. The numbers depend only on the trial, the step, the
/// sample and the layer. So every worker draws the same numbers for a sample.
/// </summary>
/// <param name="Noise">The formula of the noise. Null for dropout.</param>
/// <param name="Sizes">Shape of the numbers, without the dimension <paramref name="Axis"/>.</param>
/// <param name="Axis">The dimension that corresponds to the rows of the batch. -1 if all rows share the numbers.</param>
/// <param name="Repeats">Number of entries along <paramref name="Axis"/> for each row of the batch.</param>
internal sealed record RandomLayer(NoiseFormula? Noise, long[] Sizes, int Axis, int Repeats)
{
    /// <summary>The most numbers of all layers, for one row.</summary>
    private const int MaxNumbers = 1 << 30;

    /// <summary>The index of the vector that all rows share. No latent of a sample has this number.</summary>
    private const int SharedIndex = 1 << 23;

    /// <summary>Number of the layer's numbers for one row.</summary>
    private int Length => Repeats * (int)Sizes.Aggregate(1L, (product, size) => product * size);

    /// <summary>The layer's part of a row's random vector. Each part is aligned like a tensor of its own.</summary>
    private int AlignedLength =>
        (Length + TensorLayout.Alignment - 1) / TensorLayout.Alignment * TensorLayout.Alignment;

    /// <summary>True if the layer needs its numbers in evaluation too.</summary>
    public bool IsNoise => Noise is not null;

    /// <summary>The probability that a dropout mask is 0.</summary>
    private double DroppedShare { get; init; }

    /// <summary>The value of a dropout mask where it isn't 0.</summary>
    private double Kept { get; init; }

    /// <summary>Returns the layers of a graph and of its nested graphs, in the order in which they run.</summary>
    /// <exception cref="ExportedNetworkException">A layer needs numbers that can't be assigned to a single row.</exception>
    public static IReadOnlyList<RandomLayer> Find(Graph graph)
    {
        SizeExpression[] rows =
        [
            .. graph.Inputs.Select(input => graph.SizesOf(input).FirstOrDefault()?.AsExpr).OfType<SizeExpression>(),
        ];
        var layers = FindIn(graph).ToList();
        var numbers = layers.Sum(layer =>
            layer.Sizes.Aggregate((double)layer.Repeats, (product, size) => product * size)
        );
        return numbers <= MaxNumbers
            ? layers
            : throw new ExportedNetworkException(
                $"it draws {numbers:G3} random numbers at once, but at most {MaxNumbers} are allowed; use smaller tensors, or fewer rows in a shard"
            );

        IEnumerable<RandomLayer> FindIn(Graph part) =>
            part.Nodes.SelectMany(node =>
                node switch
                {
                    { Inputs: [_, { Arg.AsGraph.Graph: { } inner }, ..] } => FindIn(inner),
                    _ when Operators.FindNoise(node.Operator) is not null || Operators.Drops(node) =>
                    [
                        Create(node, SizesOf(part, node), rows),
                    ],
                    _ => [],
                }
            );
    }

    /// <summary>
    /// Draws the noise of a call in evaluation mode. A row's noise depends only on its latent. So a latent gives the same image in pictures, metrics
    /// and <c>divco generate</c>, and different latents get independent noise.
    /// </summary>
    /// <param name="latents">[count, latent dim]. Null to give all rows the same noise.</param>
    /// <returns>A tensor for each layer with noise, on the device.</returns>
    public static Tensor[] DrawForEvaluation(
        IReadOnlyList<RandomLayer> layers,
        ComputeDevice device,
        Tensor? latents,
        long count
    )
    {
        if (!layers.Any(layer => layer.IsNoise))
        {
            return [];
        }

        var rows = latents is { shape: [_, > 0 and var length] }
            ? [.. ComputeDevice.Read<float>(latents.to(float32)).Chunk((int)length).Select(RowOf)]
            : new SampleRow[count];
        var addresses = device.Upload(CreateAddresses(StreamPurpose.EvaluationNoise, time: 0, rows));
        return Draw([.. layers.Where(layer => layer.IsNoise)], device, seed: 0, addresses);

        static SampleRow RowOf(float[] latent) =>
            new(
                BitConverter.ToInt32(SHA256.HashData(MemoryMarshal.AsBytes(latent.AsSpan()))) & int.MaxValue,
                SampleRow.Query
            );
    }

    /// <summary>Returns the addresses for <see cref="Draw"/>, in host memory.</summary>
    /// <param name="time">Number of the batch since the start of the trial.</param>
    /// <param name="rows">The sample and the latent that each row of the call belongs to.</param>
    public static Tensor CreateAddresses(StreamPurpose purpose, int time, IEnumerable<SampleRow> rows) =>
        DeviceNoise.CreateAddresses(purpose, time, [(0, SharedIndex), .. rows.Select(row => (row.Sample, row.Number))]);

    /// <summary>Draws the numbers of one call on its device. The layers get parts of the same vectors, because a draw takes a GPU a hundred kernels.</summary>
    /// <param name="addresses">On the device. The first one is for the layers whose numbers all rows share. Each further one is for a row.</param>
    /// <returns>A tensor for each layer.</returns>
    public static Tensor[] Draw(IReadOnlyList<RandomLayer> layers, ComputeDevice device, ulong seed, Tensor addresses)
    {
        using var scope = NewDisposeScope();
        var drawn = new Tensor[layers.Count];
        foreach (var group in layers.Index().GroupBy(layer => layer.Item.Axis < 0))
        {
            var areShared = group.Key;
            var vectors = areShared ? addresses.narrow(0, 0, 1) : addresses.narrow(0, 1, addresses.shape[0] - 1);
            var uniforms = DeviceNoise.DrawUniforms(
                device,
                seed,
                vectors,
                group.Sum(layer => layer.Item.AlignedLength)
            );
            var offset = 0;
            foreach (var (number, layer) in group)
            {
                drawn[number] = layer.Arrange(layer.FromUniform(uniforms.narrow(1, offset, layer.Length)));
                offset += layer.AlignedLength;
            }
        }

        scope.MoveToOuter(drawn);
        return drawn;
    }

    /// <summary>Converts uniform numbers in (0, 1) to the layer's numbers, on their device.</summary>
    private Tensor FromUniform(Tensor uniforms)
    {
        if (Noise is not null)
        {
            return Noise.IsNormal ? DeviceNoise.ToNormal(uniforms) : uniforms;
        }

        using var share = DroppedShare.ToScalar();
        using var kept = Kept.ToScalar();
        using var isKept = uniforms.ge(share);
        return isKept.to(float32).mul_(kept);
    }

    /// <summary>Returns the layer's numbers in the shape that the network needs.</summary>
    /// <param name="numbers">[rows, <see cref="Length"/>].</param>
    private Tensor Arrange(Tensor numbers) =>
        Axis < 0
            ? numbers.reshape(Sizes)
            : numbers.reshape([numbers.shape[0] * Repeats, .. Sizes]).movedim([0], [Axis]).contiguous();

    /// <summary>Returns the shape of a layer's numbers. Attention drops its weights, of which each pair of a query and a key has one.</summary>
    private static IReadOnlyList<SymbolicInt> SizesOf(Graph graph, Node node) =>
        node switch
        {
            { Operator: Operators.Attention, Inputs: [var queries, var keys, ..] } =>
            [
                .. graph.SizesOf(queries.Arg).SkipLast(1),
                .. graph.SizesOf(keys.Arg).SkipLast(1).TakeLast(1),
            ],
            _ => [.. node.Outputs.SelectMany(graph.SizesOf)],
        };

    /// <param name="rows">The number of rows of each input of the network.</param>
    private static RandomLayer Create(Node node, IReadOnlyList<SymbolicInt> sizes, SizeExpression[] rows)
    {
        var isOfMaps = node.Operator.StartsWith("feature_", StringComparison.Ordinal);
        var axis = sizes.ToList().FindIndex(size => size.AsInt is null);
        var repeats = axis < 0 ? 1 : rows.Max(count => sizes[axis].AsExpr?.Divide(count)) ?? 0;
        if (
            repeats == 0
            || sizes.Count(size => size.AsInt is null) > 1
            || (isOfMaps && axis > 1)
            || (node.Operator == "randperm" && axis >= 0)
        )
        {
            throw new ExportedNetworkException(
                $"{NodeOrigin.Describe(node)} needs random numbers that don't belong to a single row of the batch, so the weights would depend on the number of workers; remove the noise, or turn off the dropout before the export (layer.p = 0, or layer.dropout = 0)"
            );
        }

        var noise = Operators.FindNoise(node.Operator);
        var share = Operators.DroppedShare(node.Operator, node.Inputs);
        var kept = node.Operator.Contains("alpha", StringComparison.Ordinal) || share >= 1 ? 1 : 1 / (1 - share);
        return new RandomLayer(
            noise,
            [.. sizes.Select((size, i) => isOfMaps && i > 1 ? 1 : size.AsInt ?? 0).Where((_, i) => i != axis)],
            axis,
            repeats
        )
        {
            DroppedShare = share,
            Kept = kept,
        };
    }
}
