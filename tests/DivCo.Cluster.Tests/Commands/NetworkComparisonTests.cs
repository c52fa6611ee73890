using DivCo.Cluster.Commands;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Commands;

public sealed class NetworkComparisonTests
{
    [Fact]
    public void Every_value_that_decides_a_shape_is_compared_once()
    {
        var sweep = new SweepSpec
        {
            Name = "s",
            Method = "random",
            Trial = new TrialSpec { Model = new ModelSpec { Discriminator = "d.pt2" } },
        };
        sweep.Parameters["model.generator"] = new ParameterSpec
        {
            Values = { Value.ForString("a.pt2"), Value.ForString("b.pt2") },
        };
        sweep.Parameters["model.latent_dim"] = new ParameterSpec
        {
            Distribution = "int_uniform",
            Min = 10,
            Max = 100,
        };
        sweep.Parameters["tau"] = new ParameterSpec { Values = { Value.ForNumber(0.1), Value.ForNumber(0.5) } };
        Assert.Equal(
            [("a.pt2", 10, 0.1), ("b.pt2", 10, 0.1), ("a.pt2", 100, 0.1)],
            NetworkComparison
                .SelectTrials(SweepDefaults.Apply(sweep))
                .Select(trial => (trial.Model.Generator, trial.Model.LatentDim, trial.Tau))
        );
    }

    [Fact]
    public void Every_network_is_tried_in_every_precision_with_and_without_R1()
    {
        var sweep = new SweepSpec { Name = "s", Method = "random" };
        sweep.Parameters["model.discriminator"] = new()
        {
            Values = { Value.ForString("a.pt2"), Value.ForString("b.pt2") },
        };
        sweep.Parameters["precision"] = new() { Values = { Value.ForString("float32"), Value.ForString("bf16") } };
        sweep.Parameters["r1"] = new() { Values = { Value.ForNumber(0), Value.ForNumber(1), Value.ForNumber(10) } };
        Assert.Equal(
            from network in (string[])["a.pt2", "b.pt2"]
            from isBf16 in (bool[])[false, true]
            from r1 in (double[])[0, 1]
            select (network, isBf16, r1),
            NetworkComparison
                .SelectTrials(SweepDefaults.Apply(sweep))
                .Select(trial => (trial.Model.Discriminator, trial.Precision == "bf16", trial.R1))
        );
    }
}
