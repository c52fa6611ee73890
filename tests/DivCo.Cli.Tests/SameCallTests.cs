using DivCo.Cli.Commands;

namespace DivCo.Cli.Tests;

/// <summary>Tests of the rules for running again.</summary>
public sealed class SameCallTests
{
    private static readonly bool?[] _answers = [null, true, false];

    [Theory]
    [InlineData(60, false, true, true)]
    [InlineData(60, false, false, true)]
    [InlineData(60, true, true, true)]
    [InlineData(60, true, null, true)]
    [InlineData(60, true, false, false)]
    [InlineData(1, false, true, false)]
    [InlineData(1, true, true, false)]
    public void A_difference_asks_if_a_long_training_is_unfinished_or_still_right(
        int minutes,
        bool isFinished,
        bool? holdsProof,
        bool asks
    )
    {
        var old = Changed("old", minutes) with { IsFinished = isFinished, HoldsProof = holdsProof };
        var decision = SameCall.Decide([old], resume: null);
        Assert.Equal(asks ? CallAction.Ask : CallAction.Begin, decision.Action);
        Assert.Mentions(decision.Reason!, "old", "train.py", "resume=True");
        Assert.Equal(asks, decision.Reason!.Contains("resume=False", StringComparison.Ordinal));
        Assert.Equal((CallAction.KeepTrials, "old"), Decide(true, old));
        Assert.Equal((CallAction.Begin, "old"), Decide(false, old));
    }

    [Fact]
    public void An_answer_only_acts_on_a_difference()
    {
        Assert.All(_answers, resume => Assert.Equal((CallAction.Continue, "old"), Decide(resume, Same("old", 60))));
        Assert.All(_answers, resume => Assert.Equal((CallAction.Begin, null), Decide(resume)));
    }

    [Fact]
    public void A_requeued_job_continues_the_sweep_that_its_answer_has_begun()
    {
        var old = Changed("old", 60);
        Assert.Equal((CallAction.Continue, "new"), Decide(false, Same("new", 1) with { Replaces = "old" }, old));
        Assert.Equal((CallAction.Continue, "new"), Decide(true, Same("new", 61) with { Continues = "old" }, old));
    }

    [Fact]
    public void The_offer_of_a_new_sweep_holds_until_that_has_caught_up()
    {
        var old = Changed("old", 2);
        var begun = Same("new", 1) with { Replaces = "old" };
        Assert.Equal((CallAction.KeepTrials, "old"), Decide(true, begun, old));
        Assert.Equal(
            (CallAction.Continue, "kept"),
            Decide(true, Same("kept", 2) with { Continues = "old" }, begun, old)
        );
        Assert.Equal((CallAction.Continue, "new"), Decide(true, begun with { IsFinished = true }, old));
        Assert.Equal((CallAction.Continue, "new"), Decide(true, Same("new", 3) with { Replaces = "old" }, old));
    }

    [Fact]
    public void Code_that_is_changed_back_loses_no_work()
    {
        var old = Same("old", 60);
        var successor = Changed("new", 90) with { Continues = "old" };
        Assert.Equal((CallAction.Ask, "new"), Decide(null, successor, old));
        Assert.Equal((CallAction.KeepTrials, "new"), Decide(true, successor, old));
        Assert.Equal((CallAction.Continue, "old"), Decide(true, successor, old with { IsFinished = true }));
        Assert.Equal((CallAction.Continue, "old"), Decide(null, Changed("new", 90) with { Replaces = "old" }, old));
    }

    [Fact]
    public void A_failed_proof_leaves_all_choices_open()
    {
        var old = Changed("old", 60);
        var attempt = Same("new", 60) with { Continues = "old", IsUnchecked = true };
        Assert.Equal((CallAction.Continue, "new"), Decide(true, attempt, old));
        Assert.Equal((CallAction.Begin, "old"), Decide(false, attempt, old));
        Assert.Equal((CallAction.Ask, "old"), Decide(null, attempt, old));
        Assert.Equal((CallAction.KeepTrials, "old"), Decide(true, attempt, Changed("old", 70)));
        Assert.Equal(
            (CallAction.Continue, "old"),
            Decide(true, attempt with { Differences = ["train.py"] }, Same("old", 60))
        );
    }

    [Fact]
    public void More_steps_continue_kept_trials_and_ask_after_a_change()
    {
        var shorter = Same("old", 60) with { HasSameSettings = false, IsFinished = true };
        Assert.Equal((CallAction.Begin, null), Decide(false, shorter));
        Assert.Equal((CallAction.KeepTrials, "old"), Decide(null, shorter with { IsReusable = false }));
        Assert.Equal((CallAction.Ask, "old"), Decide(null, shorter with { Differences = ["train.py"] }));
    }

    [Fact]
    public void A_quick_try_of_the_new_code_does_not_hide_the_long_training()
    {
        var quick = Same("quick", 61) with { HasSameSettings = false, Steps = 10 };
        Assert.Equal((CallAction.Ask, "old"), Decide(null, quick, Changed("old", 60)));
    }

    [Fact]
    public void An_own_id_never_gets_another_sweep_without_an_answer() =>
        Assert.Equal(CallAction.Ask, SameCall.Decide([Changed("old", 1)], resume: null, hasOwnId: true).Action);

    private static (CallAction, string?) Decide(bool? resume, params EarlierSweep[] sweeps)
    {
        var decision = SameCall.Decide(sweeps, resume);
        return (decision.Action, decision.Sweep?.Id);
    }

    private static EarlierSweep Changed(string id, int minutes) =>
        Same(id, minutes) with
        {
            Differences = ["train.py"],
        };

    private static EarlierSweep Same(string id, int minutes) =>
        new(id, Differences: [])
        {
            Steps = 1000,
            TrainingTime = TimeSpan.FromMinutes(minutes),
            SavedAt = DateTimeOffset.UnixEpoch.AddMinutes(minutes),
        };
}
