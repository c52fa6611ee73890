using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Tests;

public sealed class ResultsJsonTests
{
    private static readonly Sweep _sweep = new()
    {
        Id = "a-1",
        Spec = new SweepSpec { Note = "NaN" },
        Status = new SweepStatus
        {
            BestValue = double.PositiveInfinity,
            Trials =
            {
                new Trial
                {
                    Id = "a-1/0",
                    Reason = "NaN",
                    Value = double.NaN,
                    Metrics = { ["loss_d"] = double.NaN, ["loss_g"] = 1.5 },
                },
            },
        },
    };

    [Fact]
    public void NaN_becomes_null_and_the_text_NaN_stays_a_text()
    {
        using var json = JsonDocument.Parse(ResultsJson.Write(_sweep));
        var trial = json.RootElement.GetProperty("status").GetProperty("trials")[0];
        Assert.Equal(JsonValueKind.Null, trial.GetProperty("metrics").GetProperty("loss_d").ValueKind);
        Assert.Equal(1.5, trial.GetProperty("metrics").GetProperty("loss_g").GetDouble());
        Assert.Equal(JsonValueKind.Null, trial.GetProperty("value").ValueKind);
        Assert.Equal("NaN", trial.GetProperty("reason").GetString());
        Assert.Equal("NaN", json.RootElement.GetProperty("spec").GetProperty("note").GetString());
    }

    [Fact]
    public void Null_is_read_as_NaN() =>
        Assert.Equal(_sweep.Status.Trials, ResultsJson.Read<Sweep>(ResultsJson.Write(_sweep)).Status.Trials);

    [Theory]
    [InlineData(0)]
    [InlineData(50)]
    public void The_parts_of_a_sweep_are_small_and_give_the_same_JSON(int trials)
    {
        var sweep = _sweep.Clone();
        sweep.Status.Trials.Clear();
        sweep.Status.Trials.Add(Enumerable.Repeat(_sweep.Status.Trials[0], trials));
        var parts = ResultsJson.WriteInParts(sweep).ToList();
        Assert.All(parts, part => Assert.InRange(part.Length, 0, ResultsJson.Write(_sweep).Length));
        Assert.True(
            JsonElement.DeepEquals(JsonElement.Parse(ResultsJson.Write(sweep)), JsonElement.Parse(string.Concat(parts)))
        );
    }

    [Fact]
    public void Zeros_and_empty_lists_are_written()
    {
        using var json = JsonDocument.Parse(ResultsJson.Write(new Trial()));
        Assert.Equal(0, json.RootElement.GetProperty("step").GetInt32());
        Assert.Equal(0, json.RootElement.GetProperty("devices").GetArrayLength());
        Assert.False(json.RootElement.TryGetProperty("rank", out _));
    }

    [Theory]
    [InlineData("{")]
    [InlineData("{null")]
    [InlineData("[]")]
    public void Other_texts_are_invalid_data(string text) =>
        Assert.Throws<InvalidDataException>(() => ResultsJson.Read<Sweep>(text));
}
