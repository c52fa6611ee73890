using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests;

/// <summary>The values that a sweep keeps, inherits, or gets because it's new. The specs are the members of a trial in JSON, with single quotes.</summary>
public sealed class OpenFieldsTests
{
    private const string Pairs = "'task': 'paired', 'dataset': {'name': 'image-folder', 'path': 'photos'}";

    [Fact]
    public void A_new_sweep_holds_images_out_with_the_latest_split_and_mirrors_none()
    {
        var dataset = Begin(Parse(Pairs)).Trial.Dataset;
        Assert.Equal((true, 2, false), (dataset.HoldOut, dataset.SplitVersion, dataset.Flip));
        Assert.False(Begin(Set(Parse(Pairs), "dataset.validation", 0.0)).Trial.Dataset.HoldOut);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_sweep_of_an_earlier_release_keeps_its_split_and_its_mirroring(bool holdsOut)
    {
        var stored = CreateEarlier(holdsOut);
        Assert.Equal(stored, ResolvedSpec.Of(OpenFields.FillStored(Parse(Pairs), stored)).Complete);
    }

    [Theory]
    [InlineData("dataset.flip", true)]
    [InlineData("dataset.validation", 0.0)]
    [InlineData("dataset.hold_out", false)]
    public void A_field_that_the_user_removes_gets_its_default(string path, object value)
    {
        var given = Parse(Pairs);
        var values = OpenFields.ChooseForStored(given, Begin(Set(given, path, value)), wasGiven: one => one == path);
        Assert.Equal(Begin(given), ResolvedSpec.Of(OpenFields.With(given, values)).Complete);
    }

    [Fact]
    public void A_winners_values_reach_its_child_and_its_grandchild_and_stay_without_the_source()
    {
        var source = Search($"{Pairs}, 'batchSize': 4, 'shards': {{'data': 2}}", ("tau", 0.4375), ("steps", 7));
        var given = Parse($"{Pairs}, 'batchSize': 4, 'startFrom': 'x'");
        var child = Begin(given, source);
        Assert.Equal((0.4375, 2, 2000), (child.Trial.Tau, child.Trial.Shards.Data, child.Trial.Steps));
        Assert.Mentions(Inheritance.Describe(OpenFields.FillNew(given, source))!, "shards.data=2", "tau=0.4375");
        Assert.Equal(child, Begin(given, new(new() { Spec = child }, new())));
        Assert.Equal(child, ResolvedSpec.Of(OpenFields.FillStored(given, child)).Complete);
    }

    [Theory]
    [InlineData("'tau': 0.5", "tau", 0.5)]
    [InlineData("'diversityLoss': 'none'", "tau", null)]
    [InlineData("'batchSize': 3", "shards.data", 1)]
    [InlineData("'optimizer': {'lr': 0.01}", "optimizers.G.lr", null)]
    [InlineData("'optimizer': {'lr': 0.001}", "optimizers.G.lr", 0.002)]
    public void A_value_is_not_inherited_if_the_user_overrules_it_or_it_does_not_apply(
        string own,
        string path,
        object? value
    )
    {
        var source = Search("'optimizer': {'lr': 0.001}", ("tau", 0.25), ("optimizers.G.lr", 0.002));
        var child = Begin(Parse($"'startFrom': 'x', {own}"), source);
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(child)));
        Assert.Equal(value, ParameterPath.Get(child.Trial, path));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_child_has_the_split_and_the_mirroring_of_an_earlier_release(bool holdsOut)
    {
        var source = new SourceSettings(new() { Spec = CreateEarlier(holdsOut) }, new());
        var dataset = Begin(Parse($"{Pairs}, 'startFrom': 'x'"), source).Trial.Dataset;
        Assert.Equal((holdsOut, 1, true), (dataset.HoldOut, dataset.SplitVersion, dataset.Flip));
    }

    [Fact]
    public void A_built_in_data_set_passes_no_split_to_a_folder()
    {
        var child = Begin(Parse($"{Pairs}, 'startFrom': 'x'"), Search("'task': 'paired'"));
        Assert.Equal(Begin(Parse(Pairs)).Trial.Dataset, child.Trial.Dataset);
    }

    [Theory]
    [InlineData("'model': {'generator': 'Mine'}, 'scheme': 'joined'", "", "")] // a complete spec leaves joined out
    [InlineData("'model': {'generator': 'Mine'}, 'scheme': 'joined'", ", 'losses': 'Terms'", "whole_batches")]
    [InlineData("'model': {'generator': 'Mine'}", "", "whole_batches")]
    [InlineData("'steps': 5", "", "whole_batches")]
    public void The_scheme_is_inherited_if_the_source_had_a_choice_and_the_child_can_train_with_it(
        string source,
        string model,
        string scheme
    )
    {
        var given = Parse($"'startFrom': 'x', 'model': {{'generator': 'Mine'{model}}}");
        Assert.Equal(scheme, Begin(given, Search(source)).Trial.Scheme);
    }

    [Fact]
    public void The_final_sweep_differs_from_the_winner_only_in_its_start()
    {
        var source = Search($"{Pairs}, 'negatives': 3", ("tau", 0.25), ("seed", 9), ("model.width", 4));
        var final = Begin(FinalSweep.Create(source, "x/0"), source);
        Assert.Empty(final.Parameters);
        Assert.Equal(source.Resolved, OpenFields.Without(final, ["start_from", Inheritance.Path]).Trial);
    }

    private static SweepSpec Begin(SweepSpec given, SourceSettings? source = null) =>
        ResolvedSpec.Of(OpenFields.FillNew(given, source)).Complete;

    private static SweepSpec CreateEarlier(bool holdsOut) =>
        ResolvedSpec.Of(Set(Set(Parse(Pairs), "dataset.flip", true), "dataset.hold_out", holdsOut)).Complete;

    /// <summary>Returns the winner of a search over some fields.</summary>
    private static SourceSettings Search(string trial, params (string Path, double Value)[] drawn)
    {
        var spec = Parse(trial);
        var winner = new Trial();
        foreach (var (path, value) in drawn)
        {
            spec.Parameters[path] = new() { Values = { Value.ForNumber(2 * value), Value.ForNumber(value) } };
            winner.Parameters[path] = Value.ForNumber(value);
        }

        return new(new() { Spec = Begin(spec) }, winner);
    }

    private static SweepSpec Set(SweepSpec spec, string path, object value) =>
        OpenFields.With(spec, new Dictionary<string, object> { [path] = value });

    private static SweepSpec Parse(string trial) =>
        new() { Name = "x", Trial = TrialSpec.Parser.ParseJson($"{{{trial.Replace('\'', '"')}}}") };
}
