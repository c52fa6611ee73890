using System.Text.Json;
using DivCo.Collectives.Shards;
using DivCo.Training.Tasks;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests of dropout layers in exported networks. Their masks come from the trial's random numbers.</summary>
public sealed class DropoutTests
{
    private static readonly RandomLayer _layer = RandomLayer.Find(
        GraphOf("dropout", 0.25, """{"as_int": 50}, {"as_int": 3}""")
    )[0];

    [Fact]
    public void A_sample_has_the_same_masks_in_whichever_shard_it_is()
    {
        var whole = Masks(1, 1);
        Assert.Equal(8 * (2 + 10), whole.Count);
        Assert.Equal(whole.Count, whole.Values.Distinct().Count());
        foreach (var parts in (Dictionary<SampleRow, string>[])[Masks(4, 1), Masks(2, 5), Masks(8, 2)])
        {
            Assert.Equal(whole.OrderBy(row => $"{row.Key}"), parts.OrderBy(row => $"{row.Key}"));
        }

        static Dictionary<SampleRow, string> Masks(int data, int negatives)
        {
            var config = TestTrials.Config(data, negatives);
            var grid = new ShardGrid(data, negatives);
            var latents = new ShardLatents(config, grid, contrasts: true, SecondCode.None);
            var masks = new Dictionary<SampleRow, string>();
            for (var shard = 0; shard < data * negatives; shard++)
            {
                using var scope = NewDisposeScope();
                var rows = latents.RowsAt(step: 0, shard);
                var samples = latents.SamplesOf(rows, shard);
                Assert.Equal(rows.Count, samples.Count);
                var drawn = ComputeDevice.Read<float>(Draw(samples)).Chunk(150).ToList();
                for (var i = 0; i < samples.Count; i++)
                {
                    masks.Add(samples[i], string.Join(' ', drawn[i]));
                }
            }

            return masks;
        }
    }

    [Fact]
    public void The_share_of_elements_is_dropped_and_the_mean_stays()
    {
        using var scope = NewDisposeScope();
        var mask = ComputeDevice.Read<float>(Draw([.. Enumerable.Range(0, 100).Select(i => new SampleRow(i, 0))]));
        Assert.Equal([0, 1 / 0.75f], mask.Distinct().Order());
        Assert.Equal(1, mask.Average(), 0.03f);
    }

    [Fact]
    public void No_two_layers_have_the_same_mask_even_if_all_rows_share_one()
    {
        using var scope = NewDisposeScope();
        var shared = _layer with { Axis = -1 };
        var addresses = RandomLayer.CreateAddresses(StreamPurpose.GeneratorDropout, time: 0, [new(0, SampleRow.Query)]);
        var masks = RandomLayer.Draw([_layer, shared, _layer, shared], ComputeDevice.Cpu, seed: 7, addresses);
        Assert.Distinct(masks.Select(mask => string.Join(' ', ComputeDevice.Read<float>(mask))));
    }

    // Alpha dropout keeps the mean and variance of a standard normal distribution (Klambauer et al., 2017).
    [Theory]
    [InlineData("dropout", 1, 0)]
    [InlineData("alpha_dropout", 0.88640489, 0.7791939)]
    public void A_layer_multiplies_by_its_mask_in_training_alone(string layer, float scale, float shift)
    {
        TorchRuntime.Initialise();
        var graph = GraphOf(layer, 0.5, """{"as_int": 3}""");
        Assert.Equal([3], Assert.Single(RandomLayer.Find(graph)).Sizes);

        using var scope = NewDisposeScope();
        var functions = jit.compile(TorchScriptWriter.Write(graph));
        var x = tensor((float[])[1, 2, 3]).view(1, 3);
        var mask = tensor((float[])[1, 0, 1]).view(1, 3);
        Assert.Equal([1, 2, 3], ComputeDevice.Read<float>(((Tensor[])functions.invoke("evaluate", x))[0]));
        var trained = ComputeDevice.Read<float>(((Tensor[])functions.invoke("train", x, mask))[0]);
        var dropped = layer == "dropout" ? 0 : -1.7580993f;
        float[] expected = [scale + shift, (scale * dropped) + shift, (scale * 3) + shift];
        Assert.All(expected.Zip(trained), pair => Assert.Equal(pair.First, pair.Second, 1e-5f));
    }

    /// <summary>
    /// With a mask of ones, the result equals PyTorch's attention. With a mask
    /// of zeros, the result is zero, because dropped weights contribute nothing.
    /// </summary>
    [Theory]
    [InlineData("", "")]
    [InlineData(", {\"name\": \"is_causal\", \"arg\": {\"as_bool\": true}, \"kind\": 2}", ", is_causal=True")]
    public void Attention_multiplies_its_weights_by_the_mask(string json, string argument)
    {
        TorchRuntime.Initialise();
        var meta =
            """{"dtype": 7, "requires_grad": false, "sizes": [{"as_expr": {"expr_str": "s1"}}, {"as_int": 3}, {"as_int": 2}], "strides": [], "storage_offset": {"as_int": 0}}""";
        var text = """
            {"inputs": [{"as_tensor": {"name": "x"}}], "outputs": [{"as_tensor": {"name": "y"}}], "tensor_values": {"x": META, "y": META},
             "nodes": [{"target": "torch.ops.aten.scaled_dot_product_attention.default", "outputs": [{"as_tensor": {"name": "y"}}], "inputs": [
                {"name": "query", "arg": {"as_tensor": {"name": "x"}}}, {"name": "key", "arg": {"as_tensor": {"name": "x"}}},
                {"name": "value", "arg": {"as_tensor": {"name": "x"}}}, {"name": "dropout_p", "arg": {"as_float": 0.5}, "kind": 2}MORE]}]}
            """;
        text = text.Replace("META", meta, StringComparison.Ordinal).Replace("MORE", json, StringComparison.Ordinal);
        var graph = JsonSerializer.Deserialize<Graph>(text, ExportedProgram.Json)!;
        Assert.Equal([3, 3], Assert.Single(RandomLayer.Find(graph)).Sizes);

        using var scope = NewDisposeScope();
        var functions = jit.compile(
            $"""
            {TorchScriptWriter.Write(graph)}
            def expected(x: Tensor) -> Tensor:
                return torch.scaled_dot_product_attention(x, x, x{argument})

            """
        );
        var x = tensor((float[])[1, 2, -1, 0.5f, 0, 3]).view(1, 3, 2);
        var expected = ComputeDevice.Read<float>((Tensor)functions.invoke("expected", x));
        AssertClose(expected, ((Tensor[])functions.invoke("evaluate", x))[0]);
        AssertClose(expected, ((Tensor[])functions.invoke("train", x, ones(1, 3, 3)))[0]);
        AssertClose(new float[6], ((Tensor[])functions.invoke("train", x, zeros(1, 3, 3)))[0]);

        static void AssertClose(float[] expected, Tensor found) =>
            Assert.All(expected.Zip(ComputeDevice.Read<float>(found)), pair =>
                Assert.Equal(pair.First, pair.Second, 1e-5f)
            );
    }

    [Fact]
    public void Uniform_noise_in_bfloat16_stays_below_one()
    {
        using var scope = NewDisposeScope();
        var graph = GraphOfNoise("rand_like", new() { AsScalarType = 13 }, "dtype");
        var uniforms = tensor((float[])[0.25f, 0.9999f]).view(1, 2);
        var drawn = ((Tensor[])jit.compile(TorchScriptWriter.Write(graph)).invoke("train", uniforms, uniforms))[0];
        Assert.Equal([0.25f, 0], ComputeDevice.Read<float>(drawn.to(float32)));
    }

    [Fact]
    public void More_integers_than_there_are_uniform_numbers_are_refused()
    {
        var graph = GraphOfNoise("randint_like", new() { AsInt = 1L << 40 }, "high");
        var refusal = Assert.Throws<ExportedNetworkException>(() => TorchScriptWriter.Write(graph));
        Assert.Mentions(refusal.Message, "1099511627776", "8388608");
    }

    /// <summary>Returns a graph that draws noise in bfloat16, with one argument besides the tensor.</summary>
    private static Graph GraphOfNoise(string layer, Argument argument, string name)
    {
        var graph = GraphOf(layer, share: 0, """{"as_int": 2}""");
        var inputs = graph.Nodes[0].Inputs;
        return graph with
        {
            Nodes =
            [
                graph.Nodes[0] with
                {
                    Inputs = [inputs[0] with { Name = "self" }, inputs[1] with { Name = name, Arg = argument }],
                },
            ],
            TensorValues = graph.TensorValues.ToDictionary(one => one.Key, one => one.Value with { Dtype = 13 }),
        };
    }

    private static Graph GraphOf(string layer, double share, string sizes)
    {
        var meta =
            $$$"""{"dtype": 7, "requires_grad": false, "sizes": [{"as_expr": {"expr_str": "s1"}}, {{{sizes}}}], "strides": [], "storage_offset": {"as_int": 0}}""";
        var text = $$$$"""
            {"inputs": [{"as_tensor": {"name": "x"}}], "outputs": [{"as_tensor": {"name": "y"}}], "tensor_values": {"x": {{{{meta}}}}, "y": {{{{meta}}}} },
             "nodes": [{"target": "torch.ops.aten.{{{{layer}}}}.default", "outputs": [{"as_tensor": {"name": "y"}}], "inputs": [
                {"name": "input", "arg": {"as_tensor": {"name": "x"}}}, {"name": "p", "arg": {"as_float": {{{{share}}}} }}, {"name": "train", "arg": {"as_bool": true}}]}]}
            """;
        return JsonSerializer.Deserialize<Graph>(text, ExportedProgram.Json)!;
    }

    private static Tensor Draw(IReadOnlyList<SampleRow> rows) =>
        RandomLayer.Draw(
            [_layer, _layer],
            ComputeDevice.Cpu,
            seed: 7,
            RandomLayer.CreateAddresses(StreamPurpose.GeneratorDropout, time: 3, rows)
        )[1];
}
