using System.Text.Json;
using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Tests of trials whose disk is full or read-only. They must pause and give the
/// reason. Once they can write again, they must continue and end with the same weights.
/// </summary>
public sealed class StorageTests
{
    private const int Steps = 60;
    private const int Every = 10;
    private static readonly string _spec = Specs.Tiny(Steps, every: Every);

    public enum Trouble
    {
        ResultsFull,
        ResultsReadOnly,
        DataFull,
    }

    [Theory]
    [InlineData(Trouble.ResultsFull)]
    [InlineData(Trouble.ResultsReadOnly)]
    [InlineData(Trouble.DataFull)]
    [Trait("speed", "long")]
    public async Task A_trial_pauses_while_it_cannot_write_and_goes_on_by_itself(Trouble trouble)
    {
        await using var scenario = new Scenario();
        using var disk = SmallDisk.Mount(trouble == Trouble.DataFull ? scenario.Data : scenario.Results);
        await scenario.Server("north");
        await scenario.Server("south");
        var sweep = await scenario.Submit(_spec, "--id", "paused");
        await sweep.WaitForCheckpoint(Every);
        if (trouble == Trouble.ResultsReadOnly)
        {
            disk.MakeReadOnly();
        }
        else
        {
            disk.Fill();
        }

        var paused = (await IsPaused(sweep)).Status.Trials.Single();
        Assert.Contains(
            trouble == Trouble.ResultsReadOnly ? "Read-only file system" : "No space left on device",
            paused.Reason
        );
        Assert.Mentions(paused.Reason, "continues");
        Assert.Contains("cannot write", (await scenario.Run("get", "paused")).Output);
        if (trouble == Trouble.ResultsReadOnly)
        {
            disk.MakeWritable();
        }
        else
        {
            disk.Empty();
        }

        var trial = (await sweep.WaitForSuccess()).Status.Trials.Single();
        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From((await sweep.TryGet())!));
        Assert.Equal(paused.Epoch, trial.Epoch);
        Assert.Equal(Enumerable.Range(1, Steps / 2).Select(i => 2 * i), Lines(scenario, ofCheckpoints: false));
        Assert.Equal(Enumerable.Range(1, Steps / Every).Select(i => Every * i), Lines(scenario, ofCheckpoints: true));
        Assert.Equal(
            Steps / Every,
            Directory.GetFiles(Path.Combine(scenario.Results, "paused", "trials", "0", "samples"), "step-*.png").Length
        );
        Assert.All(await sweep.ListCheckpoints(), checkpoint => CheckpointFiles.MustVerify(checkpoint.Path));
        var kept = (await sweep.ListCheckpoints()).Select(checkpoint => checkpoint.Name).ToList();
        await Deadline.Until("what the ledger dropped to be deleted", () =>
            CheckpointFiles
                .Names(scenario, "paused")
                .Where(name => name.StartsWith("step-", StringComparison.Ordinal))
                .SequenceEqual(kept)
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_paused_trial_can_be_stopped_and_resumed()
    {
        await using var scenario = new Scenario();
        using var disk = SmallDisk.Mount(scenario.Results);
        await scenario.Server("north", devices: 2);
        var sweep = await scenario.Submit(_spec, "--id", "paused");
        await sweep.WaitForCheckpoint(Every);
        disk.Fill();
        await IsPaused(sweep);
        var stopped = (await sweep.Stop()).Status.Trials.Single();
        Assert.Mentions(stopped.Reason, "on request", "cannot write");
        disk.Empty();
        await sweep.Resume();
        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From(await sweep.WaitForSuccess()));
        Assert.Equal(Enumerable.Range(1, Steps / 2).Select(i => 2 * i), Lines(scenario, ofCheckpoints: false));
    }

    private static Task<Sweep> IsPaused(SweepDriver sweep) =>
        sweep.WaitUntil("be paused", it =>
            it.Status.Trials is [{ } trial] && trial.Waiting.StartsWith("cannot write", StringComparison.Ordinal)
        );

    /// <summary>
    /// Returns the steps in metrics.jsonl in the order of the file. If <paramref name="ofCheckpoints"/>
    /// is true, these are the steps of checkpoints, otherwise those of losses.
    /// </summary>
    private static IEnumerable<int> Lines(Scenario scenario, bool ofCheckpoints) =>
        File.ReadLines(Path.Combine(scenario.Results, "paused", "trials", "0", "metrics.jsonl"))
            .Where(line => line.Contains("\"kind\":\"checkpoint\"", StringComparison.Ordinal) == ofCheckpoints)
            .Select(line => JsonElement.Parse(line).GetProperty("step").GetInt32());
}
