using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests;

public sealed class SweepDifferenceTests
{
    [Theory]
    [InlineData("checkpoint.every", 7)]
    [InlineData("r1", 3)]
    [InlineData("steps", 77)]
    public void The_refusal_of_another_spec_names_the_field_that_differs(string field, int value)
    {
        var stored = ResolvedSpec.Of(new SweepSpec { Name = "x", Trial = new TrialSpec() }).Complete;
        var given = new SweepSpec(stored)
        {
            Trial = ParameterPath.With(stored.Trial, [new(field, Value.ForNumber(value))]),
        };
        var difference = SweepDocument.DescribeDifference(SweepDocument.Write(stored), given);
        Assert.StartsWith($"spec.trial.{field} ", difference, StringComparison.Ordinal);
        Assert.EndsWith($" {value}", difference, StringComparison.Ordinal);
    }
}
