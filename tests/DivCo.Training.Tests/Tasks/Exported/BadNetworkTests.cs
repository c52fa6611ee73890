using DivCo.Training.Config;
using DivCo.Training.Export;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Tasks.Exported;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests of files that can't be used as networks. Each file must be refused with a reason before libtorch reads it.</summary>
public sealed class BadNetworkTests
{
    [Theory]
    [InlineData("state-dict.pt2", "torch.save", "torch.jit.save")]
    [InlineData("generator.images", "ZIP")]
    [InlineData("four-rows.pt2", "4 rows", "dynamic_shapes")]
    [InlineData("one-input.pt2", "first input", "torch.export")]
    public void A_common_mistake_is_refused_with_its_reason(string file, params string[] values) =>
        Refused(values, () => ExportedNetworks.Open(file));

    [Fact]
    public void A_checkpoints_copy_of_a_network_with_spectral_norm_is_accepted_although_its_weights_are_zeros()
    {
        var path = Path.GetTempFileName();
        try
        {
            File.WriteAllBytes(path, NetworkOutline.Read(ExportedNetworks.PathOf("discriminator.pt2")).Bytes.Span);
            Assert.Throws<ExportedNetworkException>(() => NetworkCheck.Run(path));
            Assert.Null(NetworkCheck.Run(path, NetworkUse.Outline));
        }
        finally
        {
            File.Delete(path);
        }
    }

    [Theory]
    [InlineData(
        "torch.ops.aten.tanh.default",
        "torch.ops.aten.from_file.default",
        "torch.ops.aten.from_file.default",
        "supported operator"
    )]
    [InlineData("torch.ops.aten.tanh.default", "torch.ops.aten._upsample_lanczos2d_aa.default", "supported operator")]
    [InlineData("torch.ops.aten.tanh.default", "torch.ops.aten.tanh(x); import os #.default", "supported operator")]
    [InlineData("torch.ops.aten.tanh.default", "torch.ops.quantized.linear.default", "supported operator")]
    [InlineData(
        "torch.ops.aten.tanh.default",
        "torch.ops.aten.poisson.default",
        "net.12 (Tanh)",
        "networks.py",
        "66",
        "return self.net(torch.cat([latents, labels], 1))",
        "random"
    )]
    [InlineData(
        "\"target\": \"torch.ops.aten.tanh.default\", \"inputs\": [",
        "\"target\": \"torch.ops.aten.gru.input\", \"inputs\": [{\"name\": \"dropout\", \"arg\": {\"as_float\": 0.1}}, ",
        "layer.dropout = 0",
        "nn.Dropout"
    )]
    [InlineData("\"as_floats\": [2.0, 2.0]", "\"as_string\": \"\\\")\\nprint(\\\"\"", "argument", "unknown")]
    [InlineData(
        "\"sizes\": [{\"as_int\": 512}]",
        "\"sizes\": [{\"as_int\": 1000000000000}]",
        "net.0.bias",
        "[1000000000000]",
        "2048 bytes"
    )]
    [InlineData(
        "\"sizes\": [{\"as_int\": 512}]",
        "\"sizes\": [{\"as_int\": 9223372036854775807}]",
        "net.0.bias",
        "shape"
    )]
    [InlineData(
        "\"storage_offset\": {\"as_int\": 0}",
        "\"storage_offset\": {\"as_int\": 9223372036854775807}",
        "but its file has"
    )]
    [InlineData("\"use_pickle\": false", "\"use_pickle\": true", "Python object")]
    [InlineData("\"path_name\": \"weight_", "\"path_name\": \"../weight_", "net.0.weight", "missing")]
    [InlineData("\"major\": 8", "\"major\": 9", "version 9", "version 8")]
    [InlineData("\"graph_module\"", "\"graph\"", "description", "invalid")]
    [InlineData("\"nodes\": [", "\"nodes\": 1, \"others\": [", "invalid", "$.graph_module.graph.nodes")]
    public void A_changed_file_is_refused(string text, string other, params string[] values) =>
        Refused(values, () => ExportedNetworks.Open(ExportedNetworks.With("generator.pt2", text, other)));

    [Theory]
    [InlineData("v0.grad,other")]
    [InlineData("a>b")]
    [InlineData("a-b")]
    [InlineData("")]
    public void The_name_of_a_keyword_argument_must_be_one_word(string name)
    {
        const string Call = """{"target": "torch.ops.aten.tanh.default", "inputs": [""";
        var argument = $$"""{"name": "{{name}}", "arg": {"as_int": 1}, "kind": 2}, """;
        Refused(["with an argument"], () =>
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
            Refused(["changes its own parameters"], () => NetworkCheck.Run(path));
        }
        finally
        {
            File.Delete(path);
        }
    }

    [Fact]
    public void All_errors_are_named_at_once_and_each_only_once()
    {
        var path = Path.GetTempFileName();
        try
        {
            using var file = ExportedNetworks.With("generator.pt2", "aten.relu.default", "aten.from_file.default");
            File.WriteAllBytes(path, file.ToArray());
            var config = TestTrials.Config();
            config = config with
            {
                Dataset = new() { Name = "modes", Flip = false },
                Model = config.Model with { Generator = path, LatentDim = 11 },
            };
            var refusal = Assert.Throws<TrainingConfigException>(() =>
                TrialNetworkCheck.Run(config, dataRoot: null, unusable: [path])
            );
            Assert.Collection(
                refusal.Message.Split('\n'),
                line => Assert.Mentions(line, "net.3 (ReLU)", "from_file", "2 layers"),
                line => Assert.Mentions(line, "model.latent_dim: 10")
            );
        }
        finally
        {
            File.Delete(path);
        }
    }

    [Fact]
    public void A_file_that_ends_anywhere_is_refused()
    {
        var whole = File.ReadAllBytes(ExportedNetworks.PathOf("generator.pt2"));
        Assert.All(Enumerable.Range(0, 40), i =>
            Assert.Throws<ExportedNetworkException>(() =>
                ExportedArchive.Read(() => new MemoryStream(whole, 0, whole.Length * i / 40))
            )
        );
    }

    private static void Refused(string[] values, Action open)
    {
        // Each line of the message must contain the expected values. Otherwise, text from the file has added a line to the message.
        var refusal = Assert.Throws<ExportedNetworkException>(open);
        Assert.All(refusal.Message.Split('\n'), line => Assert.Mentions(line, values));
    }
}
