using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Board.Tests;

public sealed class ComparisonTests
{
    [Fact]
    public void Settings_differ_by_their_values_whether_they_are_searched_or_fixed()
    {
        var wide = new ModelSpec { ImageSize = new ImageSize(32, 48).ToValue() };
        var searched = new Trial
        {
            Parameters = { ["tau"] = Value.ForNumber(0.5), ["feature_norm"] = Value.ForBool(true) },
        };
        var rows = Comparison.Differences([
            Create(
                new()
                {
                    Tau = 0.1,
                    FeatureNorm = true,
                    BatchSize = 8,
                    Model = wide,
                },
                new Trial()
            ),
            Create(new() { BatchSize = 8 }, searched),
        ]);
        Assert.Equal(
            ["model.image_size: [32, 48] –", "tau: 0.1 0.5"],
            rows.Select(row => $"{row.Name}: {string.Join(' ', row.Values)}")
        );
    }

    [Fact]
    public void Drawn_values_that_would_look_alike_are_written_out()
    {
        double[] rates = [0.020951234567891, 0.020951434567891];
        var rows = Comparison.Differences([
            .. rates.Select(rate => Create(new(), new() { Parameters = { ["tau"] = Value.ForNumber(rate) } })),
        ]);
        Assert.Equal(["0.020951234567891", "0.020951434567891"], Assert.Single(rows).Values);
    }

    private static ShownTrial Create(TrialSpec shared, Trial trial) =>
        new(new Sweep { Spec = new() { Trial = shared } }, trial, []);
}
