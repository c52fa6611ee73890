using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Board.Tests;

public sealed class WordsTests
{
    [Theory]
    [InlineData(-0.004, "0.00")]
    [InlineData(0.004, "0.00")]
    [InlineData(-0.006, "\u22120.01")]
    [InlineData(1.236, "1.24")]
    public void An_image_distance_has_two_decimals_and_zero_has_no_sign(double value, string expected) =>
        Assert.Equal(expected, DisplayText.Metric(value, new() { Goal = { new Metric { Name = "image_distance" } } }));

    [Theory]
    [InlineData(0.0065771, "0.006577")]
    [InlineData(-1.98e-5, "\u22121.98e\u22125")]
    [InlineData(1234.56, "1235")]
    [InlineData(123456789, "123456789")]
    [InlineData(45_012_345_678, "4.501e10")]
    public void A_number_has_the_four_digits_of_the_terminal_and_a_count_is_complete(double value, string expected) =>
        Assert.Equal(expected, DisplayText.Number(value));

    [Theory]
    [InlineData(4294967295, "4294967295")]
    [InlineData(0.999999, "0.999999")]
    [InlineData(1.23456e-7, "1.23456e-7")]
    [InlineData(0.020951234567891, "0.02095")]
    [InlineData(0.999912345678912, "0.9999123")]
    [InlineData(1.000012345678912, "1.0000123")]
    public void A_setting_is_not_rounded_into_another_one(double value, string expected) =>
        Assert.Equal(expected, Formats.ValueDigits.FormatSetting(value));

    [Fact]
    public void The_image_distance_of_a_loop_is_a_name_like_any_other()
    {
        SweepSpec spec = new()
        {
            Trial = new() { Module = "train.py:main" },
            Goal = { new Metric { Name = "image_distance" } },
        };
        Assert.Equal(("image_distance", "0.004"), (DisplayText.Goal(spec), DisplayText.Metric(0.004, spec)));
        Assert.Equal("", DisplayText.Hint("recall", spec));
    }

    [Fact]
    public void A_step_on_own_files_is_described_by_their_names()
    {
        var trial = new TrialSpec
        {
            Dataset = new() { Name = KnownDataset.ImageFolder, Path = "/data/voices/" },
            Module = $"train.py:Vocoder@sha256:{new string('a', 64)}",
        };
        Assert.Equal(["voices", "train.py:Vocoder"], DisplayText.About(new Sweep { Spec = new() { Trial = trial } }));
    }

    [Theory]
    [InlineData(State.Running, 1)]
    [InlineData(State.Succeeded, 2)]
    public void A_search_over_two_values_has_two_trials(State state, int total)
    {
        var spec = new SweepSpec
        {
            Name = "x",
            Method = "random",
            Limits = new() { MaxTrials = 10 },
            Parameters = { ["tau"] = new() { Values = { Value.ForNumber(0.1), Value.ForNumber(1) } } },
        };
        var status = new SweepStatus
        {
            State = state,
            Counts = new() { Total = total },
        };
        Assert.Equal(2, DisplayText.CountPlanned(new Sweep { Spec = ResolvedSpec.Of(spec).Complete, Status = status }));
    }

    /// <summary>The default data set depends on the task, so this spec doesn't name one.</summary>
    [Fact]
    public void A_sweep_over_tasks_is_described_without_a_data_set()
    {
        var spec = ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Name = "x",
                    Method = "grid",
                    Parameters =
                    {
                        ["task"] = new() { Values = { Value.ForString("paired"), Value.ForString("unpaired") } },
                    },
                }
            )
            .Complete;
        Assert.Equal(["divco", "grid search"], DisplayText.About(new Sweep { Spec = spec }));
    }
}
