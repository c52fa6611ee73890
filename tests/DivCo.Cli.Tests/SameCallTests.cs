using DivCo.Cli.Commands;
using DivCo.Cluster.Trials;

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

    [Theory]
    [InlineData(null, false, "a-2")]
    [InlineData(false, false, "a-2")]
    [InlineData(true, null, "a-2")]
    [InlineData(true, false, "a")]
    public void A_call_only_goes_back_to_a_sweep_whose_proof_is_known_to_hold(bool? older, bool? newer, string chosen)
    {
        var first = Create("a", 1, differs: true) with { IsFinished = true, HoldsProof = older };
        var second = Create("a-2", 2, differs: true) with { Continues = "a", HoldsProof = newer };
        Assert.Equal(chosen, SameCall.Decide([first, second], true).Sweep!.Id);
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

    [Theory]
    [InlineData(null, "s-0123456789ab", "s-0123456789ab", false)]
    [InlineData("s-0123456789ab", "s-0123456789ab-2", "s-0123456789ab s-0123456789ab-2", false)]
    [InlineData(null, "best", "best", true)]
    [InlineData("s-0123456789ab", "best", "best", true)]
    public void A_renamed_sweep_continues_under_its_new_name(string? first, string id, string ancestors, bool isChosen)
    {
        var earlier = new SweepCall("0123456789abcdef") { Ancestors = first is null ? [] : [first] };
        var next = new SweepCall("fedcba9876543210").After(id, earlier);
        Assert.Equal((ancestors, isChosen), (string.Join(' ', next.Ancestors), next.HasChosenId));
    }

    private static EarlierSweep Create(string id, int minute, bool differs) =>
        new(id, differs ? ["model.py"] : [])
        {
            HasWork = true,
            SubmittedAt = DateTimeOffset.UnixEpoch.AddMinutes(minute),
            SavedAt = DateTimeOffset.UnixEpoch.AddMinutes(minute + 0.5),
        };
}
