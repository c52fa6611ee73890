using DivCo.Api.V1;
using DivCo.Cli.Spec;
using DivCo.Cluster.Sweeps;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests.Spec;

public sealed class EpochTests
{
    private static readonly string _step = $"module: 'a.py:A@sha256:{new string('a', 64)}'";

    /// <remarks>The steps are those of a loop over <c>len(loader)</c> batches in each rank.</remarks>
    [Theory]
    [InlineData("batch_size: 8, loader: {examples: 100}", 36, 8)]
    [InlineData("loader: {examples: 100, batch_size: 8}", 39, 8)]
    [InlineData("loader: {examples: 100, batch_size: 8, drop_last: true}", 36, 8)]
    [InlineData("shards.data: 3, loader: {examples: 100, batch_size: 8, distributed: true}", 15, 24)]
    [InlineData("shards.data: 3, loader: {examples: 94, batch_size: 8, distributed: true, drop_last: true}", 12, 24)]
    [InlineData("shards.data: 2, loader: {examples: 100, batch_size: 8}", 20, 16)]
    public void Three_epochs_have_the_steps_of_the_data(string fields, int steps, int batchSize)
    {
        var file = Resolve($"epochs: 3, {fields}");
        Assert.Empty(file.Errors);
        var complete = file.Resolved.Complete;
        Assert.Equal((steps, batchSize), (complete.Trial.Steps, complete.Trial.BatchSize));
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(complete)));
    }

    [Fact]
    public void Each_searched_batch_size_has_its_own_steps()
    {
        var file = Resolve("epochs: 2, loader: {examples: 100}, parameters: {batch_size: [10, 25]}");
        Assert.Equal([20, 8], ListSteps(file, "batch_size", 10, 25));
    }

    [Fact]
    public void The_searched_argument_that_a_loader_follows_is_its_batch_size()
    {
        var file = Resolve("epochs: 2, parameters: {arguments.batch_norm: [10, 20], arguments.n: [10, 999, 30]}");
        file = ApplyLoader(file, ObserveBatchSize);
        Assert.Empty(SweepSpecRules.Check(file.Resolved));
        Assert.Equal([20, 8], ListSteps(file, "arguments.n", 10, 30));

        // The step fails with more than its 100 rows.
        static int? ObserveBatchSize(TrialSpec trial) =>
            trial.Arguments["n"].NumberValue is var size and <= 100 ? (int)size : null;
    }

    [Fact]
    public void An_argument_that_only_starts_at_the_batch_size_changes_no_steps()
    {
        var file = ApplyLoader(Resolve("epochs: 2, parameters: {arguments.batch_size: [10, 20]}"), _ => 10);
        Assert.Equal([20, 20], ListSteps(file, "arguments.batch_size", 10, 20));
    }

    [Fact]
    public void A_file_with_more_batch_sizes_extends_a_sweep_with_what_its_check_has_found()
    {
        var file = Resolve("epochs: 2, parameters: {arguments.n: [10]}");
        file = ApplyLoader(file, trial => (int)trial.Arguments["n"].NumberValue);
        var stored = ResolvedSpec.Of(new(file.Spec) { Goal = { new Metric { Name = "recent_loss" } } }).Complete;

        file = Resolve("epochs: 2, parameters: {arguments.n: [10, 30]}");
        file = file.WithSpec(StoredChoices.Keep(file.Spec, stored));
        Assert.Equal([20, 8], ListSteps(file, "arguments.n", 10, 30));
        var state = SweepPlan.Create(stored, DateTimeOffset.UnixEpoch);
        Assert.Empty(SweepExtension.Check(state, file.Resolved.Complete));
    }

    [Theory]
    [InlineData("batch_size: 8", "trial.batch_size")]
    [InlineData("parameters: {batch_size: [8, 16]}", "parameters.batch_size")]
    public void A_batch_size_beside_a_loader_is_refused(string fields, string refused)
    {
        var file = LoaderCheck.Apply(Resolve(fields).BeginCheck(), new TrialSpec(), new() { BatchSize = 8 }, _ => null);
        Assert.Equal(refused, Assert.Single(file.Errors).Field);
    }

    [Theory]
    [InlineData("epochs: 2, steps: 10", "trial.steps")]
    [InlineData("epochs: 2, parameters: {steps: [10, 20]}", "parameters.steps")]
    [InlineData("epochs: 100000, batch_size: 1, loader: {examples: 101}", "10100000")]
    public void Epochs_that_cannot_be_followed_are_refused(string fields, string mentioned)
    {
        var error = Assert.Single(Resolve(fields).Errors);
        Assert.Mentions($"{error.Field} {error.Description}", "trial.epochs", mentioned);
    }

    [Fact]
    public void A_server_refuses_epochs_whose_rows_were_not_counted()
    {
        var file = Resolve("epochs: 2");
        Assert.Empty(file.Errors);
        Assert.Equal("trial.epochs", Assert.Single(EpochFields.CheckCounted(file.Spec)).Field);
    }

    [Fact]
    public void More_epochs_keep_the_trials()
    {
        var before = ResolvedSpec.Of(Resolve("steps: 3").Spec).Complete;
        var now = ResolvedSpec.Of(Resolve("epochs: 2, loader: {examples: 100}").Spec).Complete;
        var changes = SettingChanges.List(before, now, _ => false);
        Assert.NotEmpty(changes);
        Assert.All(changes, change => Assert.True(change.KeepsTrials));
    }

    [Theory]
    [InlineData("epochs=2 loader.examples=100 loader.batch_size=8", "trial.loader")]
    [InlineData("task=tensors", "trial.task")]
    [InlineData("dataset.name=python", "trial.dataset.name")]
    public void Only_the_file_of_a_stored_sweep_may_have_notes(string changes, string refused)
    {
        var fields = FieldChanges.Parse(changes.Split(' '));
        var stored = Draft("seed: 0").Change(fields.MoveTo(new Place(1, 1))) with { IsStored = true };
        Assert.Empty(stored.Resolve().Errors);
        Assert.Equal(refused, Assert.Single((stored with { IsStored = false }).Resolve().Errors).Field);
        Assert.Equal(refused, Assert.Single(stored.Change(fields).Resolve().Errors).Field);
    }

    [Fact]
    public void A_note_cannot_be_searched() =>
        Assert.Contains(Resolve("parameters: {loader.batch_size: [8, 16]}").Errors, error =>
            error.Field == "parameters.loader.batch_size"
        );

    private static SweepDraft Draft(string fields) =>
        SweepDraft.Empty.Change(FieldChanges.ParseMapping($"{{{_step}, limits.max_trials: 2, {fields}}}"));

    /// <summary>Reads the fields as those of a stored sweep.</summary>
    private static SweepFile Resolve(string fields)
    {
        var draft = Draft(fields);
        return (draft with { Given = draft.Given!.MoveTo(new Place(1, 1)), IsStored = true }).Resolve();
    }

    private static SweepFile ApplyLoader(SweepFile file, Func<TrialSpec, int?> observe)
    {
        var first = CheckedTrials.Select(file.Resolved).First();
        return file.With(
            LoaderCheck.Apply(file.BeginCheck(), first, new() { Examples = 100, BatchSize = 10 }, observe)
        );
    }

    private static IEnumerable<int> ListSteps(SweepFile file, string path, params int[] values) =>
        from value in values
        select SweepDefaults.Resolve(file.Resolved.Complete, [new(path, Value.ForNumber(value))]).Steps;
}
