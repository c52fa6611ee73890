using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Sweeps.Tests.Rules;

public sealed class SweepDefaultsTests
{
    [Fact]
    public void A_spec_with_a_name_alone_becomes_complete_and_valid()
    {
        var complete = ResolvedSpec.Of(new SweepSpec { Name = "x" }).Complete;

        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(complete)));
        Assert.Equal(
            [
                "content_updates",
                "cudnn_workspace_mib",
                "dataset.crop",
                "dataset.flip",
                "dataset.images",
                "dataset.input",
                "dataset.input_half",
                "dataset.input_label_map",
                "dataset.label_map",
                "dataset.load_size",
                "dataset.path",
                "dataset.split_version",
                "dataset.target",
                "encoder",
                "epochs",
                "evaluation.every",
                "evaluation.samples",
                "inherited",
                "lambda_kl",
                "lambda_l1",
                "lambda_ms",
                "lambda_z",
                "loader.argument",
                "loader.batch_size",
                "loader.examples",
                "model.assembly",
                "model.discriminator",
                "model.generator",
                "model.input_channels",
                "model.losses",
                "module",
                "optimizer.decay_from",
                "optimizer.final_factor",
                "optimizer.max_grad_norm",
                "origin",
                "reconstruction",
                "start_from",
            ],
            ParameterPath
                .In(complete)
                .Where(path =>
                    TrialFields.Get(path).Default?.Implied is null && ParameterPath.Get(complete.Trial, path) is null
                )
        );
        Assert.Equal(
            (1, "auto", "image_distance", "minimize", 1),
            (
                complete.Limits.MaxTrials,
                complete.Method,
                complete.Goal[0].Name,
                complete.Goal[0].Direction,
                WorkerCount.FindLeast(complete.Resources)
            )
        );
        Assert.Equal(
            (0.001, 2e-4, 128, 2),
            (complete.Trial.Radius, complete.Trial.Optimizer.Lr, complete.Trial.Model.Width, complete.Trial.Shards.Data)
        );
    }

    [Fact]
    public void Activations_of_all_shards_are_kept_by_default()
    {
        Assert.Equal(SweepSpecRules.AllShards, ResolvedSpec.Of(Specs.Valid()).Complete.Resources.ActivationMemory);
        var less = ResolvedSpec
            .Of(Specs.Of("""{"name": "m", "resources": {"activation_memory": "one_shard"}}"""))
            .Complete;
        Assert.Equal(SweepSpecRules.OneShard, less.Resources.ActivationMemory);
    }

    [Fact]
    public void Applying_twice_changes_nothing_and_the_argument_stays_as_it_was()
    {
        var spec = Specs.Valid();
        var once = ResolvedSpec.Of(spec).Complete;

        Assert.Equal(Specs.Valid(), spec);
        Assert.Equal(once, ResolvedSpec.Of(once).Complete);
    }

    [Fact]
    public void Searched_fields_get_no_default_and_the_seed_of_the_trial_is_that_of_the_spec()
    {
        var complete = ResolvedSpec.Of(Specs.Valid()).Complete;

        Assert.False(complete.Trial.HasTau);
        Assert.False(complete.Trial.HasLambdaContra);
        Assert.True(complete.Trial.HasRadius);
        Assert.Equal(42UL, complete.Trial.Seed);
        var seeds = Specs.Of("""{"name": "s", "seed": 7, "parameters": {"seed": {"values": [1, 2]}}}""");
        Assert.False(ResolvedSpec.Of(seeds).Complete.Trial.HasSeed);
    }

    [Fact]
    public void Absent_workers_stay_absent_because_the_server_decides() =>
        Assert.Null(ResolvedSpec.Of(new SweepSpec()).Complete.Resources.Workers);

    [Theory]
    [InlineData("loss_g", "minimize")]
    [InlineData("image_distance", "minimize")]
    [InlineData("diversity", "maximize")]
    [InlineData("samples_per_s", "maximize")]
    [InlineData("frechet_distance", "minimize")]
    [InlineData("coverage", "maximize")]
    [InlineData("l1_best_of_20", "minimize")]
    public void The_goal_follows_the_metric(string metric, string goal) =>
        Assert.Equal(
            goal,
            ResolvedSpec.Of(new SweepSpec { Goal = { new Metric { Name = metric } } }).Complete.Goal[0].Direction
        );

    [Fact]
    public void A_trial_with_an_evaluation_runs_it_at_every_checkpoint_by_default()
    {
        var evaluation = ResolvedSpec
            .Of(Specs.Of("""{"name": "e", "trial": {"evaluation": {}, "checkpoint": {"every": 70}}}"""))
            .Complete.Trial.Evaluation;
        Assert.Equal((70, 2000), (evaluation.Every, evaluation.Samples));
        Assert.Null(ResolvedSpec.Of(new SweepSpec { Name = "x" }).Complete.Trial.Evaluation);
    }

    [Fact]
    public void A_grid_runs_all_its_trials() =>
        Assert.Equal(
            6,
            ResolvedSpec
                .Of(
                    Specs.Of(
                        """
                        {"name": "g", "method": "grid", "parameters": {"tau": {"values": [0.1, 1]}, "radius": {"values": [0.1, 1, 2]}}}
                        """
                    )
                )
                .Complete.Limits.MaxTrials
        );

    [Theory]
    [InlineData("""{"trial": {"batchSize": 64}}""", 4)]
    [InlineData("""{"trial": {"batchSize": 32}}""", 2)]
    [InlineData("""{"trial": {"batchSize": 30}}""", 1)]
    [InlineData("""{"parameters": {"batch_size": {"values": [32, 64]}}}""", 2)]
    [InlineData("""{"trial": {"batchSize": 64, "module": "a.py:A"}, "resources": {"workers": 4}}""", 1)]
    [InlineData("""{"trial": {"batchSize": 64}, "parameters": {"module": {"values": ["a.py:A", "a.py:B"]}}}""", 1)]
    public void Data_shards_leave_sixteen_conditions_each_and_a_step_has_one(string json, int shards) =>
        Assert.Equal(shards, ResolvedSpec.Of(Specs.Of(json)).Complete.Trial.Shards.Data);
}
