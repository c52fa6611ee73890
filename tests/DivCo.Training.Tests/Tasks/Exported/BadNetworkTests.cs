using DivCo.Training.Tasks.Exported;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests of files that can't be used as networks. Each file must be refused with a reason before libtorch reads it.</summary>
public sealed class BadNetworkTests
{
    [Theory]
    [InlineData("state-dict.pt2", "it was written by torch.save or torch.jit.save")]
    [InlineData("generator.images", "it isn't a ZIP archive, or it's damaged")]
    [InlineData(
        "four-rows.pt2",
        "it was exported for exactly 4 rows, but the number of rows must be able to vary; pass dynamic_shapes"
    )]
    [InlineData("one-input.pt2", "it doesn't use its first input; torch.export merges inputs that are the same tensor")]
    public void A_common_mistake_is_refused_with_its_reason(string file, string reason) =>
        Refused(reason, () => ExportedNetworks.Open(file));

    [Fact]
    public void A_discriminator_without_features_is_told_how_to_add_them()
    {
        var refusal = Assert.Throws<ExportedNetworkException>(() =>
            NetworkCheck.Run(ExportedNetworks.PathOf("logits.pt2"))
        );
        Assert.Contains("save_network", refusal.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(
        "torch.ops.aten.tanh.default",
        "torch.ops.aten.from_file.default",
        "calls torch.ops.aten.from_file.default, which isn't a supported operator"
    )]
    [InlineData(
        "torch.ops.aten.tanh.default",
        "torch.ops.aten._upsample_lanczos2d_aa.default",
        "which isn't a supported operator"
    )]
    [InlineData(
        "torch.ops.aten.tanh.default",
        "torch.ops.aten.tanh(x); import os #.default",
        "which isn't a supported operator"
    )]
    [InlineData(
        "torch.ops.aten.tanh.default",
        "torch.ops.quantized.linear.default",
        "which isn't a supported operator"
    )]
    [InlineData(
        "torch.ops.aten.tanh.default",
        "torch.ops.aten.bernoulli.default",
        "its layer net.12 (Tanh), at networks.py line 66 (\"return self.net(torch.cat([latents, labels], 1))\"), draws its own random numbers"
    )]
    [InlineData(
        "\"target\": \"torch.ops.aten.tanh.default\", \"inputs\": [",
        "\"target\": \"torch.ops.aten.gru.input\", \"inputs\": [{\"name\": \"dropout\", \"arg\": {\"as_float\": 0.1}}, ",
        "turn off this dropout before the export (layer.dropout = 0), or use nn.Dropout layers"
    )]
    [InlineData(
        "\"as_floats\": [2.0, 2.0]",
        "\"as_string\": \"\\\")\\nprint(\\\"\"",
        "with an argument of an unknown kind"
    )]
    [InlineData(
        "\"sizes\": [{\"as_int\": 512}]",
        "\"sizes\": [{\"as_int\": 1000000000000}]",
        "its tensor net.0.bias should have the shape [1000000000000], but its file has 2048 bytes"
    )]
    [InlineData(
        "\"sizes\": [{\"as_int\": 512}]",
        "\"sizes\": [{\"as_int\": 9223372036854775807}]",
        "its tensor net.0.bias should have the shape"
    )]
    [InlineData(
        "\"storage_offset\": {\"as_int\": 0}",
        "\"storage_offset\": {\"as_int\": 9223372036854775807}",
        "but its file has"
    )]
    [InlineData("\"use_pickle\": false", "\"use_pickle\": true", "is stored as a Python object, which is never read")]
    [InlineData(
        "\"path_name\": \"weight_",
        "\"path_name\": \"../weight_",
        "it is incomplete: the values of net.0.weight are missing"
    )]
    [InlineData(
        "\"major\": 8",
        "\"major\": 9",
        "it uses version 9 of PyTorch's export schema, but this release reads version 8"
    )]
    [InlineData("\"graph_module\"", "\"graph\"", "its description of the network is invalid")]
    [InlineData(
        "\"nodes\": [",
        "\"nodes\": 1, \"others\": [",
        "its description of the network is invalid (at $.graph_module.graph.nodes)"
    )]
    public void A_changed_file_is_refused(string text, string other, string reason) =>
        Refused(reason, () => ExportedNetworks.Open(ExportedNetworks.With("generator.pt2", text, other)));

    [Theory]
    [InlineData("v0.grad,other")]
    [InlineData("a>b")]
    [InlineData("a-b")]
    [InlineData("")]
    public void The_name_of_a_keyword_argument_must_be_one_word(string name)
    {
        const string Call = """{"target": "torch.ops.aten.tanh.default", "inputs": [""";
        var argument = $$"""{"name": "{{name}}", "arg": {"as_int": 1}, "kind": 2}, """;
        Refused("with an argument", () =>
            ExportedNetworks.Open(ExportedNetworks.With("generator.pt2", Call, Call + argument))
        );
    }

    [Fact]
    public void A_network_that_clips_its_weights_is_refused_even_if_all_are_within_the_bounds()
    {
        const string Clip = """
            "nodes": [
            {"target": "torch.ops.aten.detach.default", "outputs": [{"as_tensor": {"name": "data"}}],
             "inputs": [{"name": "self", "arg": {"as_tensor": {"name": "p_net_0_weight"}}, "kind": 1}]},
            {"target": "torch.ops.aten.clamp_.default", "outputs": [{"as_tensor": {"name": "clipped"}}],
             "inputs": [{"name": "self", "arg": {"as_tensor": {"name": "data"}}, "kind": 1},
                        {"name": "min", "arg": {"as_float": -100.0}, "kind": 1}]},
            """;
        using var file = ExportedNetworks.With("generator.pt2", "\"nodes\": [", Clip);
        var path = Path.GetTempFileName();
        try
        {
            File.WriteAllBytes(path, file.ToArray());
            Refused("changes its own parameters", () => NetworkCheck.Run(path));
        }
        finally
        {
            File.Delete(path);
        }
    }

    [Fact]
    public void All_unsupported_calls_are_named_at_once()
    {
        using var file = ExportedNetworks.With("generator.pt2", "aten.relu.default", "aten.from_file.default");
        var refusal = Assert.Throws<ExportedNetworkException>(() => ExportedNetworks.Open(file));
        var lines = refusal.Message.Split('\n');
        Assert.Equal(2, lines.Distinct().Count());
        Assert.All(lines, line => Assert.Contains("isn't a supported operator", line, StringComparison.Ordinal));
    }

    [Fact]
    public void A_file_that_ends_anywhere_is_refused()
    {
        var whole = File.ReadAllBytes(ExportedNetworks.PathOf("generator.pt2"));
        Assert.All(Enumerable.Range(0, 40), i =>
            Assert.Throws<ExportedNetworkException>(() =>
                ExportedArchive.Read(new MemoryStream(whole, 0, whole.Length * i / 40))
            )
        );
    }

    private static void Refused(string reason, Action open)
    {
        // Each line of the message must contain the expected reason. Otherwise, text from the file has added a line to the message.
        var refusal = Assert.Throws<ExportedNetworkException>(open);
        Assert.All(refusal.Message.Split('\n'), line => Assert.Contains(reason, line, StringComparison.Ordinal));
    }
}
