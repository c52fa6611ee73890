using DivCo.Api.V1;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests.Rules;

public sealed class DatasetRulesTests
{
    [Theory]
    [InlineData(
        "edges-to-fashion",
        "trial.dataset.name:",
        "edges-to-fashion",
        "class_conditional",
        "fashion-mnist, modes, cifar-10, image-folder"
    )]
    [InlineData("image-folder", "trial.dataset.path:", "missing")]
    public void A_set_must_fit_its_task_and_be_complete(string name, params string[] expected) =>
        Assert.Mentions(string.Join('\n', Check(new DatasetSpec { Name = name })), expected);

    [Fact]
    public void Fields_of_other_sets_have_no_meaning()
    {
        var violations = Check(
            new DatasetSpec
            {
                Name = "modes",
                Path = "/data",
                LoadSize = Value.ForNumber(40),
                Flip = true,
            }
        );
        Assert.Equal(
            ["trial.dataset.path", "trial.dataset.load_size", "trial.dataset.flip"],
            violations
                .Where(violation => violation.Contains("can't be used with modes", StringComparison.Ordinal))
                .Select(violation => violation.Split(':')[0])
        );
    }

    [Fact]
    public void Cifar_10_is_in_colour_unless_the_model_says_otherwise()
    {
        var spec = Spec(new DatasetSpec { Name = "cifar-10" });
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        var complete = ResolvedSpec.Of(spec).Complete.Trial;
        Assert.Equal((3, true, false), (complete.Model.Channels, complete.Dataset.HasFlip, complete.Dataset.Flip));
        spec.Trial.Model = new ModelSpec { Channels = 1 };
        Assert.Mentions(string.Join('\n', Violations(spec)), "trial.model.channels:", "1", "cifar-10", "3");
    }

    [Fact]
    public void A_folder_has_a_path_and_a_size_to_load()
    {
        var spec = Spec(new DatasetSpec { Name = "image-folder", Path = "flowers" });
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        var complete = ResolvedSpec.Of(spec).Complete.Trial;
        Assert.Equal(
            (3, 32, false),
            (complete.Model.Channels, (int)complete.Dataset.LoadSize.NumberValue, complete.Dataset.Flip)
        );
        spec.Trial.Dataset.LoadSize = Value.ForNumber(32);
        spec.Trial.Model = new ModelSpec { ImageSize = Value.ForNumber(64) };
        Assert.Mentions(
            string.Join('\n', Violations(spec)),
            "trial.dataset.load_size:",
            "32",
            "model.image_size",
            "64"
        );
    }

    [Fact]
    public void Fills_may_be_judged_by_their_greys()
    {
        var spec = Spec(new DatasetSpec { Name = "fills" });
        spec.Trial.Task = "paired";
        spec.Trial.Evaluation = new EvaluationSpec();
        spec.Goal.Clear();
        spec.Goal.Add(new Metric { Name = "mode_coverage" });
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        spec.Trial.Model = new ModelSpec { ImageSize = Value.ForNumber(64) };
        Assert.Mentions(string.Join('\n', Violations(spec)), "trial.model.image_size:", "64", "fills", "32");
    }

    [Theory]
    [InlineData("")]
    [InlineData("../secret")]
    [InlineData("a/../../b")]
    [InlineData("a\nb")]
    public void A_path_must_be_plain(string path) =>
        Assert.Contains(Check(new DatasetSpec { Name = "image-folder", Path = path }), violation =>
            violation.StartsWith("trial.dataset.path: ", StringComparison.Ordinal)
        );

    /// <summary>A trial is identified by the hash of its spec. So fields that were added later, for other data sets, must stay absent here.</summary>
    [Fact]
    public void Older_sets_keep_their_complete_spec()
    {
        var trial = ResolvedSpec.Of(Spec(new DatasetSpec { Name = "fashion-mnist" })).Complete.Trial;
        Assert.Equal(new DatasetSpec { Name = "fashion-mnist" }, trial.Dataset);
        Assert.Equal(1, trial.Model.Channels);
    }

    private static SweepSpec Spec(DatasetSpec dataset) =>
        new()
        {
            Name = "a",
            Trial = new TrialSpec { Dataset = dataset },
        };

    private static IEnumerable<string> Check(DatasetSpec dataset) => Violations(Spec(dataset));

    private static IEnumerable<string> Violations(SweepSpec spec) =>
        SweepSpecRules.Check(ResolvedSpec.Of(spec)).Select(violation => $"{violation.Field}: {violation.Description}");
}
