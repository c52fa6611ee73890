using DivCo.Engine.Diagnosis;

namespace DivCo.Training.Tests.Diagnosis;

public sealed class ExplanationTests
{
    private static readonly TrialFacts _trial = new(
        "gan/3",
        FirstStep: 0,
        HasOwnCode: true,
        new Dictionary<string, double> { ["optimizers.G.lr"] = 0.5 }
    );

    [Fact]
    public void A_bad_row_is_named_after_step_operator_and_line_and_no_rate_is_blamed()
    {
        var text = Write(FaultCause.Rows, FaultKind.Undefined, step: 233, "cat/7.png");
        Assert.Mentions(text, "233", "G.0.weight", "aten.div", "train.py:29", "style", "cat/7.png");
        Assert.DoesNotContain("optimizers.G.lr", text, StringComparison.Ordinal);
        Assert.DoesNotContain("start_from", text, StringComparison.Ordinal);
    }

    [Fact]
    public void Diverged_weights_get_a_lower_rate_and_a_fork_only_if_it_saves_steps_of_a_built_in_task()
    {
        Assert.Mentions(Explain(step: 233, hasOwnCode: false), "optimizers.G.lr", "0.5", "gan/3@133");
        Assert.DoesNotContain("start_from", Explain(step: 2, hasOwnCode: false), StringComparison.Ordinal);
        Assert.DoesNotContain("start_from", Explain(step: 233, hasOwnCode: true), StringComparison.Ordinal);

        static string Explain(int step, bool hasOwnCode) =>
            Explanation.Write(
                new Finding(step, "g", FaultCause.Weights),
                badRows: [],
                _trial with
                {
                    HasOwnCode = hasOwnCode,
                },
                isFatal: false
            );
    }

    [Fact]
    public void No_rate_is_offered_for_a_fault_that_does_not_depend_on_the_weights()
    {
        foreach (var cause in new[] { FaultCause.Chance, FaultCause.Step, FaultCause.Code })
        {
            foreach (var kind in new[] { FaultKind.Undefined, FaultKind.Data, FaultKind.State, FaultKind.Initial })
            {
                Assert.DoesNotContain("optimizers.G.lr", Write(cause, kind, step: 233), StringComparison.Ordinal);
            }
        }
    }

    [Fact]
    public void A_fault_that_does_not_repeat_points_to_a_replay() =>
        Assert.Mentions(
            Explanation.Write(new(233, "g", FaultCause.NotRepeated), [], _trial, isFatal: false),
            "trial.replay(233)"
        );

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Only_a_loop_with_a_finite_loss_gets_the_hint_about_discarded_values(bool hasOwnCode)
    {
        var origin = new FaultOrigin(FaultKind.Undefined, "aten.div made a NaN", IsBackward: false, Places: []);
        var finding = new Finding(2, "g", FaultCause.Rows) { Fault = new("G.0.weight", Terms: [], origin) };
        var text = Explanation.Write(finding, [], _trial with { HasOwnCode = hasOwnCode }, isFatal: false);
        Assert.Equal(hasOwnCode, text.Contains("torch.where, a mask", StringComparison.Ordinal));
    }

    private static string Write(FaultCause cause, FaultKind kind, int step, params string[] badRows)
    {
        var origin = new FaultOrigin(kind, "aten.div made a NaN", IsBackward: false, ["train.py:29"]);
        var finding = new Finding(step, "g", cause) { Fault = new("the gradient of G.0.weight", ["style"], origin) };
        return Explanation.Write(finding, badRows, _trial, isFatal: false);
    }
}
