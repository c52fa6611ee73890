using DivCo.Cli.Commands;

namespace DivCo.Cli.Tests;

/// <summary>Tests of the table in docs/reuse.md, and of the sweep to which it applies.</summary>
public sealed class SameCallTests
{
    private static readonly bool?[] _columns = [null, true, false];

    [Theory]
    [InlineData("empty", false, "Continue Continue Begin", "Continue Continue Begin")]
    [InlineData("empty", true, "Begin Begin Begin", "Begin Begin Begin")]
    [InlineData("unfinished", false, "Continue Continue Begin", "Continue Continue Stop")]
    [InlineData("unfinished", true, "Stop KeepTrials Begin", "Stop KeepTrials Stop")]
    [InlineData("finished", false, "Begin Continue Begin", "Stop Continue Stop")]
    [InlineData("finished", true, "Begin KeepTrials Begin", "Stop KeepTrials Stop")]
    [InlineData("running", false, "Continue Continue Stop", "Continue Continue Stop")]
    [InlineData("running", true, "Stop KeepTrials Begin", "Stop KeepTrials Stop")]
    public void Each_row_has_its_three_outcomes(string state, bool differs, string bySettings, string byId)
    {
        var old = Create("old", minute: 1, differs) with
        {
            HasWork = state != "empty",
            IsFinished = state == "finished",
            IsRunning = state == "running",
        };
        Assert.Equal(bySettings, string.Join(' ', _columns.Select(resume => SameCall.Decide([old], resume).Action)));
        Assert.Equal(byId, string.Join(' ', _columns.Select(resume => SameCall.Decide([old], resume, "old").Action)));
    }

    [Fact]
    public void Messages_name_the_difference_and_the_choices()
    {
        var old = Create("old", minute: 1, differs: true);
        Assert.Mentions(SameCall.Decide([old], null).Reason!, "old", "model.py", "resume=True", "resume=False");
        Assert.Mentions(SameCall.Decide([old], true).Reason!, "old", "model.py");
        Assert.Mentions(SameCall.Decide([old], false, "old").Reason!, "another id");
        Assert.Mentions(SameCall.Decide([old with { IsFinished = true }], null).Reason!, "--resume --id old");
    }

    [Fact]
    public void Trials_are_never_kept_with_other_settings_of_the_training()
    {
        var decision = SameCall.Decide([Create("old", 1, differs: true) with { Conflicts = ["batch_size"] }], true);
        Assert.Equal(CallAction.Stop, decision.Action);
        Assert.Mentions(decision.Reason!, "batch_size", "start_from");
    }

    [Fact]
    public void Settings_mean_the_nearest_sweep_and_an_id_means_the_newest()
    {
        var first = Create("a", 1, differs: false) with { IsFinished = true };
        var longer = Create("a-2", 2, differs: true) with { Continues = "a" };
        Assert.Equal("a", SameCall.Decide([first, longer], true).Sweep!.Id);
        Assert.Equal("a-2", SameCall.Decide([first, longer], true, "a").Sweep!.Id);
        Assert.Equal("a-2", SameCall.Decide([first with { IsFinished = false }, longer], true).Sweep!.Id);
    }

    [Fact]
    public void An_interrupted_new_training_is_not_answered_with_the_old_result()
    {
        EarlierSweep[] sweeps =
        [
            Create("a", 1, differs: false) with
            {
                IsFinished = true,
            },
            Create("b", 2, differs: false),
        ];
        Assert.Equal("b", SameCall.Decide(sweeps, true).Sweep!.Id);
    }

    [Fact]
    public void Only_the_same_attempt_takes_up_one_whose_proof_has_failed()
    {
        var old = Create("a", 1, differs: true);
        var attempt = Create("a-2", 2, differs: false) with { Continues = "a", IsUnchecked = true, HasFailed = true };
        Assert.Equal("a-2", SameCall.Decide([old, attempt], true, "a").Sweep!.Id);
        Assert.Equal("a", SameCall.Decide([old, attempt], null, "a").Sweep!.Id);
        Assert.Equal("a", SameCall.Decide([old, attempt with { Differences = ["x"] }], true, "a").Sweep!.Id);
        Assert.Equal("a", SameCall.Decide([old with { SavedAt = DateTimeOffset.MaxValue }, attempt], true).Sweep!.Id);
    }

    private static EarlierSweep Create(string id, int minute, bool differs) =>
        new(id, differs ? ["model.py"] : [])
        {
            HasWork = true,
            SubmittedAt = DateTimeOffset.UnixEpoch.AddMinutes(minute),
            SavedAt = DateTimeOffset.UnixEpoch.AddMinutes(minute + 0.5),
        };
}
