using DivCo.Children;
using DivCo.Engine.Diagnosis;
using DivCo.Formats;
using DivCo.Loops;

namespace DivCo.Training.Tests.Python;

public sealed class LoopMetricsTests
{
    private readonly List<string> _warnings = [];

    [Fact]
    public void Ordinary_names_stay_as_they_are()
    {
        var returned = Number("precision", "loss_g", "val/acc", "top 1", "train_loss", "größe");
        Assert.Equal(returned, LoopMetrics.SelectCurves(returned, known: [], _warnings.Add));
        Assert.Equal(returned, Validate(returned, "loss").Metrics);
        Assert.Empty(_warnings);
    }

    [Fact]
    public void A_metric_that_is_not_finite_is_kept_with_a_warning()
    {
        var validation = Validate(new Dictionary<string, double> { ["fid"] = double.NaN }, "loss");
        Assert.Equal(double.NaN, validation.Metrics["fid"]);
        Assert.Mentions(Assert.Single(_warnings), "fid", "NaN");
    }

    [Fact]
    public void A_loss_that_is_not_finite_gets_a_warning_and_stays_out_of_the_recent_loss()
    {
        Assert.Null(LoopMetrics.DescribeNonFinite(step: 7, Number("g")));
        var curves = new Dictionary<string, double> { ["g"] = 1, ["style"] = double.NaN };
        Assert.Mentions(LoopMetrics.DescribeNonFinite(step: 7, curves), "style", "step 7");
        Assert.Equal(3, RecentLoss.Empty.Add(step: 99, 3).Add(step: 100, double.NaN).Mean);
    }

    [Fact]
    public void A_curve_is_the_mean_of_the_shards_that_have_it()
    {
        var record = ChildRecord.Join([Record(new() { ["g"] = 1, ["VGG/conv 1"] = 8 }), Record(new() { ["g"] = 2 })]);
        Assert.Equal([new("g", 1.5), new("VGG/conv 1", 8)], record.Curves.ToList());

        static ChildRecord Record(Dictionary<string, double> curves) =>
            new(curves, Number(), Number(), LossScale: null);
    }

    [Fact]
    public void An_impossible_name_is_left_out_with_a_warning()
    {
        var returned = Number("", "two\nlines", new string('a', 1000), "kept");
        Assert.Equal(["kept"], LoopMetrics.SelectCurves(returned, known: [], _warnings.Add).Keys);
        Assert.Equal(3, _warnings.Count);
        Assert.All(_warnings, warning => Assert.Mentions(warning, "leaves out", "characters"));
    }

    [Fact]
    public void Known_curves_go_on_when_there_is_no_room_for_new_ones()
    {
        var known = ListNames(LoopMetrics.MaxCount - 1);
        var curves = LoopMetrics.SelectCurves(Number(known[0], "last", "excess", known[1]), known, _warnings.Add);
        Assert.Equal([known[0], "last", known[1]], curves.Keys);
        Assert.Mentions(Assert.Single(_warnings), $"first {LoopMetrics.MaxCount}");
    }

    [Fact]
    public void A_validation_has_its_own_room()
    {
        var returned = Number([.. ListNames(LoopMetrics.MaxCount + 1).Select(name => $"val/{name}")]);
        var metrics = Validate(returned, ListNames(LoopMetrics.MaxCount)).Metrics;
        Assert.Equal(returned.Take(LoopMetrics.MaxCount), metrics);
    }

    [Fact]
    public void A_metric_with_the_name_of_a_curve_gets_a_prefix_and_a_warning()
    {
        var metrics = Validate(Number("loss", "accuracy"), "loss").Metrics;
        Assert.Equal(Number("val_loss", "accuracy"), metrics);
        Assert.Mentions(Assert.Single(_warnings), "loss", "training", "validation", "val_loss");
    }

    [Fact]
    public void A_renamed_metric_replaces_no_other()
    {
        var metrics = Validate(Number("loss", "val_loss"), "loss").Metrics;
        Assert.Equal(Number("val_val_loss", "val_loss"), metrics);
    }

    [Theory]
    [InlineData("accuracy")]
    [InlineData("loss")]
    [InlineData(MetricNames.RecentLoss)]
    public void A_goal_may_come_from_the_validation_or_from_the_training(string goal) =>
        Assert.Null(LoopMetrics.ExplainWrongGoal([goal], Validate(Number("accuracy")), curves: ["loss"]));

    [Fact]
    public void A_missing_goal_gets_the_names_and_the_nearest_one()
    {
        var message = LoopMetrics.ExplainWrongGoal(
            ["loss", "acuracy"],
            Validate(Number("error", "accuracy")),
            curves: ["loss"]
        );
        Assert.Mentions(message!, "acuracy", "accuracy", "error", "training", "loss", "accuracy");
    }

    [Fact]
    public void A_validation_without_numbers_is_named_as_such() =>
        Assert.Mentions(LoopMetrics.ExplainWrongGoal(["fid"], Validate([]), curves: [])!, "fid", "no number");

    [Fact]
    public void A_metric_does_not_hide_behind_a_name_that_divco_reports()
    {
        var validation = Validate(Number("recent_loss", "mean/loss", "mean/iou"), "loss");
        Assert.Equal(Number("val_recent_loss", "val_mean/loss", "mean/iou"), validation.Metrics);
    }

    [Fact]
    public void A_goal_that_may_mean_the_training_or_the_validation_is_refused()
    {
        var validation = Validate(Number("loss"), "loss");
        Assert.Mentions(LoopMetrics.ExplainWrongGoal(["loss"], validation, curves: ["loss"])!, "loss", "val_loss");
        Assert.Null(LoopMetrics.ExplainWrongGoal(["val_loss"], validation, curves: ["loss"]));
    }

    [Fact]
    public void Only_the_first_validation_must_return_the_goal()
    {
        var history = TrainingHistory.Empty with { Validation = Validate(Number("fid", "loss")) };
        foreach (var step in (int[])[20, 30])
        {
            history = history with
            {
                Validation = LoopMetrics.NameValidation(step, Number("loss"), history, _warnings.Add),
            };
            Assert.Null(LoopMetrics.ExplainWrongGoal(["fid"], history.Validation, curves: []));
        }
    }

    private LatestValidation Validate(Dictionary<string, double> returned, params string[] curves) =>
        LoopMetrics.NameValidation(step: 10, returned, new() { Losses = Number(curves) }, _warnings.Add);

    /// <summary>Gives each name its position as its value.</summary>
    private static Dictionary<string, double> Number(params string[] names) =>
        names.Index().ToDictionary(name => name.Item, name => (double)name.Index);

    private static string[] ListNames(int count) => [.. Enumerable.Range(0, count).Select(index => $"class {index}")];
}
