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

    private static ComparedTrial Create(TrialSpec shared, Trial trial) =>
        new(new Sweep { Spec = new() { Trial = shared } }, trial, []);
}
