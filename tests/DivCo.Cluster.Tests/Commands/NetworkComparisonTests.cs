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
}
