using DivCo.Api.V1;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests.Rules;

public sealed class SweepSpecRulesTests
{
    [Fact]
    public void A_sensible_spec_breaks_no_rule() => Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(Specs.Valid())));

    [Theory]
    [InlineData("""{"name": "Fashion"}""", "name", "a-z, 0-9")]
    [InlineData("""{"name": "-x"}""", "name", "letter", "digit")]
    [InlineData("""{"method": "gird"}""", "method", "grid?")]
    [InlineData("""{"goal": [{"name": "diversty"}]}""", "goal", "diversity?")]
    [InlineData("""{"goal": [{"name": "diversity", "direction": "min"}]}""", "goal", "minimize, maximize")]
    [InlineData("""{"limits": {"maxTrials": 0}}""", "limits.max_trials", "least 1", "most 100000")]
    [InlineData("""{"limits": {"maxTrials": 100001}}""", "limits.max_trials", "100001")]
    [InlineData(
        """{"limits": {"maxTrials": 10000}, "trial": {"steps": 10000, "checkpoint": {"every": 1, "keepLast": 1000}}}""",
        "trial.checkpoint.keep_last",
        "most 50"
    )]
    [InlineData("""{"limits": {"maxConcurrent": 0}}""", "limits.max_concurrent", "at least 1")]
    [InlineData("""{"limits": {"maxFailed": -1}}""", "limits.max_failed", "at least 0")]
    [InlineData("""{"resources": {"workers": 0}}""", "resources.workers", "at least 1")]
    [InlineData("""{"resources": {"workers": 3}}""", "resources.workers", "at most 2 workers")]
    [InlineData("""{"resources": {"workers": [0, 2]}}""", "resources.workers", "at least 1")]
    [InlineData("""{"resources": {"workers": [2, 1]}}""", "resources.workers", "[fewest, most]")]
    [InlineData("""{"resources": {"workers": [1, 2, 2]}}""", "resources.workers", "[fewest, most]")]
    [InlineData("""{"resources": {"workers": 1.5}}""", "resources.workers", "whole")]
    [InlineData("""{"resources": {"workers": "all"}}""", "resources.workers", "whole")]
    [InlineData("""{"resources": {"workers": [1, 3]}}""", "resources.workers", "at most 2 workers")]
    [InlineData(
        """{"resources": {"activationMemory": "one"}}""",
        "resources.activation_memory",
        "all_shards, one_shard"
    )]
    [InlineData("""{"resources": {"activationMemory": "one_shards"}}""", "resources.activation_memory", "one_shard?")]
    [InlineData("""{"trial": {"task": "pair"}}""", "trial.task", "class_conditional")]
    [InlineData(
        """{"trial": {"diversity_loss": "mode_seek"}}""",
        "trial.diversity_loss",
        "divco",
        "mode_seeking",
        "latent_regression",
        "none"
    )]
    [InlineData("""{"trial": {"diversity_loss": "mode_seeking", "negatives": 4}}""", "trial.negatives", "contrastive")]
    [InlineData(
        """{"trial": {"diversity_loss": "none", "shards": {"negatives": 2}}}""",
        "trial.shards.negatives",
        "contrastive"
    )]
    [InlineData(
        """{"trial": {"diversity_loss": "latent_regression", "lambdaContra": 0, "tau": 1}}""",
        "trial.tau",
        "lambda_contra above 0"
    )]
    [InlineData("""{"trial": {"diversity_loss": "none", "lambdaMs": 1}}""", "trial.lambda_ms", "diversity loss")]
    [InlineData(
        """{"parameters": {"diversity_loss": {"values": ["none", "mode_seeking"]}, "tau": {"values": [1]}}}""",
        "parameters.tau",
        "contrastive"
    )]
    [InlineData(
        """{"parameters": {"diversity_loss": {"values": ["none", "divco"]}}, "trial": {"shards": {"negatives": 3}}}""",
        "trial.shards.negatives",
        "3",
        "negatives 10"
    )]
    [InlineData(
        """{"parameters": {"diversity_loss": {"values": ["none", "divco"]}}, "resources": {"workers": 4}, "trial": {"shards": {"data": 2, "negatives": 2}}}""",
        "resources.workers",
        "at most 2 workers"
    )]
    [InlineData("""{"trial": {"lambdaMs": -1}}""", "trial.lambda_ms", "at least 0")]
    [InlineData("""{"trial": {"optimizer": {"schedule": "step"}}}""", "trial.optimizer.schedule", "constant, linear")]
    [InlineData("""{"trial": {"optimizers": {"E": {"lr": 0.1}}}}""", "trial.optimizers.E.lr", "G, D")]
    [InlineData(
        """{"trial": {"optimizers": {"D": {"ema_decay": 0.9}}}}""",
        "trial.optimizers.D.ema_decay",
        "no samples"
    )]
    [InlineData(
        """{"trial": {"optimizers": {"G": {"schedule": "cosine"}, "D": {"finalFactor": 0.1}}}}""",
        "trial.optimizers.D.final_factor",
        "optimizers.D.schedule"
    )]
    [InlineData(
        """{"trial": {"optimizer": {"decayFrom": 100}}}""",
        "trial.optimizer.decay_from",
        "use optimizer.schedule: linear"
    )]
    [InlineData(
        """{"trial": {"steps": 100, "optimizer": {"schedule": "linear", "decayFrom": 100}}}""",
        "trial.optimizer.decay_from",
        "100",
        "steps 100"
    )]
    [InlineData("""{"trial": {"dataset": {"name": "cifar"}}}""", "trial.dataset.name", "fashion-mnist, modes")]
    [InlineData("""{"trial": {"tau": 0}}""", "trial.tau", "0", "0.000001")]
    [InlineData("""{"trial": {"tau": -1}}""", "trial.tau", "-1")]
    [InlineData("""{"trial": {"tau": "NaN"}}""", "trial.tau", "NaN", "number")]
    [InlineData("""{"trial": {"tau": "Infinity"}}""", "trial.tau", "not a number")]
    [InlineData("""{"trial": {"radius": 0}}""", "trial.radius", "above 0", "most 3")]
    [InlineData("""{"trial": {"radius": 3.01}}""", "trial.radius", "3.01")]
    [InlineData("""{"trial": {"lambdaContra": -0.1}}""", "trial.lambda_contra", "at least 0")]
    [InlineData("""{"trial": {"optimizer": {"lr": 0}}}""", "trial.optimizer.lr", "above 0")]
    [InlineData("""{"trial": {"optimizer": {"beta2": 1}}}""", "trial.optimizer.beta2", "below 1")]
    [InlineData(
        """{"trial": {"dataset": {"name": "modes"}, "model": {"imageSize": 1025}}}""",
        "trial.model.image_size",
        "1024"
    )]
    [InlineData("""{"trial": {"model": {"imageSize": 64}}}""", "trial.model.image_size", "fashion-mnist")]
    [InlineData("""{"trial": {"model": {"channels": 3}}}""", "trial.model.channels", "fashion-mnist")]
    [InlineData("""{"trial": {"model": {"norm": "layer"}}}""", "trial.model.norm", "none, batch, instance")]
    [InlineData("""{"trial": {"batchSize": 32, "shards": {"data": 3}}}""", "trial.shards.data", "3", "batch_size 32")]
    [InlineData(
        """{"trial": {"negatives": 10, "shards": {"negatives": 4}}}""",
        "trial.shards.negatives",
        "1, 2, 5, 10"
    )]
    [InlineData("""{"trial": {"steps": 0}}""", "trial.steps", "at least 1")]
    [InlineData("""{"goal": [{"name": "loss_l1"}]}""", "goal", "loss_l1", "task: paired")]
    [InlineData("""{"goal": [{"name": "diversity"}, {"name": "loss_ms"}]}""", "goal", "lambda_ms above 0")]
    [InlineData(
        """{"goal": [{"name": "loss_contra"}], "trial": {"lambda_contra": 0}}""",
        "goal",
        "lambda_contra above 0"
    )]
    [InlineData(
        """{"parameters": {"tau": {"distribution": "uniform", "min": 1, "max": 0.5}}}""",
        "parameters.tau.min",
        "max 0.5"
    )]
    [InlineData("""{"parameters": {"tau": {}}}""", "parameters.tau", "nothing")]
    [InlineData(
        """{"parameters": {"tau": {"values": [0.1, 1]}}, "trial": {"diversity_loss": "none"}}""",
        "parameters.tau",
        "contrastive"
    )]
    [InlineData(
        """{"early_terminate": {"min_steps": 1900}}""",
        "early_terminate.min_steps",
        "checkpoint",
        "image_distance"
    )]
    [InlineData(
        """{"early_terminate": {"patience": 3}, "trial": {"steps": 400, "checkpoint": {"every": 100}}}""",
        "early_terminate.patience",
        "image_distance",
        "checkpoint.every"
    )]
    [InlineData("""{"early_terminate": {"min_delta": 0.1}}""", "early_terminate.min_delta", "patience")]
    [InlineData("""{"limits": {"max_hours": 0}}""", "limits.max_hours", "above 0")]
    [InlineData("""{"resources": {"priority": 5000}}""", "resources.priority", "at most 1000")]
    [InlineData("""{"trial": {"origin": "aa"}}""", "trial.origin", "start_from")]
    [InlineData("""{"trial": {"start_from": "../a"}}""", "trial.start_from", "SWEEP/INDEX")]
    [InlineData(
        """{"parameters": {"start_from": {"values": ["a", "b"]}}}""",
        "parameters.start_from",
        "trial.start_from"
    )]
    [InlineData("""{"goal": [{"name": "frechet_distance"}]}""", "goal", "write evaluation: {} below trial")]
    [InlineData(
        """{"goal": [{"name": "mode_coverage"}], "trial": {"evaluation": {}}}""",
        "goal",
        "not with fashion-mnist; use coverage"
    )]
    [InlineData(
        """{"goal": [{"name": "diversity"}, {"name": "mode_hits"}], "trial": {"task": "paired", "evaluation": {}}}""",
        "goal",
        "modes",
        "fills",
        "edges-to-fashion"
    )]
    [InlineData(
        """{"goal": [{"name": "l1_best_of_20"}], "trial": {"evaluation": {}}}""",
        "goal",
        "l1_best_of_20",
        "task: paired"
    )]
    [InlineData("""{"trial": {"evaluation": {"samples": 99}}}""", "trial.evaluation.samples", "at least 100")]
    [InlineData(
        """{"trial": {"checkpoint": {"every": 200}, "evaluation": {"every": 300}}}""",
        "trial.evaluation.every",
        "checkpoint.every 200",
        "400"
    )]
    [InlineData(
        """{"parameters": {"evaluation.samples": {"values": [1000]}}}""",
        "parameters.evaluation.samples",
        "alone"
    )]
    [InlineData("""{"parameters": {"taw": {"values": [1]}}}""", "parameters.taw", "tau?")]
    [InlineData("""{"parameters": {"lr": {"values": [0.1]}}}""", "parameters.lr", "optimizer.lr?")]
    [InlineData("""{"parameters": {"model": {"values": [1]}}}""", "parameters.model", "model.width")]
    [InlineData("""{"parameters": {"tau": {}}}""", "parameters.tau", "values: [...]")]
    [InlineData("""{"parameters": {"tau": {"values": [1], "min": 1}}}""", "parameters.tau", "values", "distribution")]
    [InlineData("""{"parameters": {"tau": {"values": [1, 0]}}}""", "parameters.tau.values[1]", "0 is not allowed")]
    [InlineData("""{"parameters": {"tau": {"values": [1, 2, 1]}}}""", "parameters.tau.values[2]", "twice")]
    [InlineData("""{"parameters": {"tau": {"values": ["a"]}}}""", "parameters.tau.values[0]", "'a'", "number")]
    [InlineData("""{"parameters": {"tau": {"values": [null]}}}""", "parameters.tau.values[0]", "nothing (null)")]
    [InlineData(
        """{"parameters": {"model.width": {"values": [8.5]}}}""",
        "parameters.model.width.values[0]",
        "whole number"
    )]
    [InlineData("""{"parameters": {"seed": {"values": [1e18]}}}""", "parameters.seed.values[0]", "2^53")]
    [InlineData(
        """{"parameters": {"feature_norm": {"values": ["yes"]}}}""",
        "parameters.feature_norm.values[0]",
        "true",
        "false"
    )]
    [InlineData("""{"parameters": {"tau": {"min": 1, "max": 2}}}""", "parameters.tau.distribution", "is missing")]
    [InlineData(
        """{"parameters": {"tau": {"distribution": "normal", "min": 1, "max": 2}}}""",
        "parameters.tau.distribution",
        "uniform, log_uniform, int_uniform"
    )]
    [InlineData(
        """{"parameters": {"tau": {"distribution": "uniform", "min": 1}}}""",
        "parameters.tau.max",
        "is missing"
    )]
    [InlineData(
        """{"parameters": {"tau": {"distribution": "uniform", "min": 2, "max": 1}}}""",
        "parameters.tau.min",
        "max 1"
    )]
    [InlineData(
        """{"parameters": {"tau": {"distribution": "uniform", "min": 0, "max": 1}}}""",
        "parameters.tau.min",
        "0 is not allowed"
    )]
    [InlineData(
        """{"parameters": {"radius": {"distribution": "uniform", "min": 1, "max": 4}}}""",
        "parameters.radius.max",
        "at most 3"
    )]
    [InlineData(
        """{"parameters": {"lambda_contra": {"distribution": "log_uniform", "min": 0, "max": 1}}}""",
        "parameters.lambda_contra.min",
        "no logarithm"
    )]
    [InlineData(
        """{"parameters": {"negatives": {"distribution": "uniform", "min": 1, "max": 4}}}""",
        "parameters.negatives.distribution",
        "int_uniform"
    )]
    [InlineData(
        """{"parameters": {"negatives": {"distribution": "int_uniform", "min": 1.5, "max": 4}}}""",
        "parameters.negatives.min",
        "whole"
    )]
    [InlineData(
        """{"parameters": {"model.norm": {"distribution": "uniform", "min": 1, "max": 4}}}""",
        "parameters.model.norm",
        "values: [...]"
    )]
    [InlineData(
        """{"trial": {"tau": 1}, "parameters": {"tau": {"values": [1]}}}""",
        "trial.tau",
        "trial",
        "parameters"
    )]
    [InlineData(
        """{"parameters": {"batch_size": {"values": [32, 33]}}, "trial": {"shards": {"data": 2}}}""",
        "trial.shards.data",
        "batch_size 33"
    )]
    [InlineData(
        """{"parameters": {"batch_size": {"distribution": "int_uniform", "min": 32, "max": 64}}, "trial": {"shards": {"data": 2}}}""",
        "trial.shards.data",
        "batch_size 33"
    )]
    [InlineData("""{"parameters": {"shards.data": {"values": [1, 2, 3]}}}""", "parameters.shards.data", "3", "divide")]
    [InlineData(
        """{"parameters": {"shards.data": {"values": [1, 2]}}, "resources": {"workers": 2}}""",
        "resources.workers",
        "only 1 shard "
    )]
    [InlineData(
        """{"parameters": {"dataset.name": {"values": ["modes", "fashion-mnist"]}}, "trial": {"model": {"channels": 3}}}""",
        "trial.model.channels",
        "fashion-mnist"
    )]
    [InlineData("""{"method": "grid"}""", "parameters", "one parameter")]
    [InlineData(
        """{"method": "grid", "parameters": {"tau": {"distribution": "uniform", "min": 1, "max": 2}}}""",
        "parameters.tau",
        "grid",
        "values"
    )]
    public void A_broken_rule_is_named_with_its_field(string json, string field, params string[] values)
    {
        var spec = new SweepSpec { Name = "x" };
        spec.MergeFrom(Specs.Of(json));

        var violation = Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(spec)));

        Assert.Equal(field, violation.Field);
        Assert.Mentions(violation.Description, values);
        var stored = ResolvedSpec.Of(spec).Complete;
        Assert.Equal([violation], SweepSpecRules.Check(ResolvedSpec.Of(stored)));
    }

    [Fact]
    public void A_trial_may_grow_to_as_many_workers_as_it_has_shards() =>
        Assert.Empty(
            SweepSpecRules.Check(
                ResolvedSpec.Of(
                    Specs.Of(
                        """
                        {"name": "e", "resources": {"workers": [1, 4]}, "trial": {"batchSize": 64, "shards": {"data": 4}}}
                        """
                    )
                )
            )
        );

    [Fact]
    public void All_violations_come_at_once()
    {
        var spec = Specs.Of(
            """
            {"name": "X", "method": "bayes", "resources": {"workers": 9}, "trial": {"tau": -1, "batchSize": 32, "shards": {"data": 3}},
             "parameters": {"taw": {"values": [1]}}}
            """
        );
        Assert.Equal(
            ["name", "method", "parameters.taw", "trial.tau", "trial.shards.data", "resources.workers"],
            SweepSpecRules.Check(ResolvedSpec.Of(spec)).Select(violation => violation.Field)
        );
    }

    [Fact]
    public void Grids_and_lists_are_bounded()
    {
        var spec = new SweepSpec { Name = "g", Method = "grid" };
        foreach (var path in (string[])["tau", "radius", "lambda_contra", "optimizer.lr"])
        {
            spec.Parameters.Add(
                path,
                new ParameterSpec { Values = { Enumerable.Range(1, 18).Select(i => Value.ForNumber(i / 18.0)) } }
            );
        }

        Assert.Contains("104976 combinations", Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(spec))).Description);
        var list = new SweepSpec { Name = "l" };
        list.Parameters.Add(
            "tau",
            new ParameterSpec { Values = { Enumerable.Range(1, 1001).Select(i => Value.ForNumber(i)) } }
        );
        Assert.Equal("parameters.tau.values", Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(list))).Field);
    }

    [Fact]
    public void The_size_of_a_grid_saturates()
    {
        var spec = new SweepSpec();
        for (var i = 0; i < 8; i++)
        {
            Assert.Equal(1L << (8 * i), GridSize.Compute(spec));
            spec.Parameters.Add($"p{i}", new ParameterSpec { Values = { Enumerable.Repeat(Value.ForNumber(1), 256) } });
        }

        Assert.Equal(long.MaxValue, GridSize.Compute(spec));
    }

    [Theory]
    [InlineData("""{"distribution": "log_uniform", "min": 0.001, "max": 0.1}""", 1)]
    [InlineData("""{"values": [0.01, 0.1]}""", 1)]
    [InlineData("""{"values": [0.01]}""", 0)]
    [InlineData("""{"values": [0.01, 1]}""", 0)]
    public void A_search_over_radii_that_cannot_matter_gets_a_warning(string search, int warnings)
    {
        var spec = Specs.Of($$"""{"name": "n", "parameters": {"radius": {{search}} } }""");
        Assert.Equal(
            warnings,
            SweepSpecRules.Warnings(ResolvedSpec.Of(spec)).Count(warning => warning.Field == "parameters.radius")
        );
    }

    [Theory]
    [InlineData(""" "architecture": "modulated_unet" """, 1)]
    [InlineData(""" "architecture": "pix2pix" """, 0)]
    [InlineData(""" "discriminator": "Mine" """, 0)]
    public void Pairs_without_the_L1_loss_get_a_warning_unless_the_discriminator_sees_the_input(
        string model,
        int warnings
    )
    {
        var spec = Specs.Of(
            $$"""{"name": "n", "trial": {"task": "paired", "lambda_l1": 0, "model": { {{model}} } } }"""
        );
        Assert.Equal(
            warnings,
            SweepSpecRules.Warnings(ResolvedSpec.Of(spec)).Count(warning => warning.Field == "trial.lambda_l1")
        );
    }

    [Fact]
    public void The_baseline_is_trained_once_whatever_the_other_dials_are()
    {
        var spec = Specs.Of(
            """{"name": "n", "parameters": {"lambda_contra": {"values": [0, 1]}, "tau": {"values": [0.1, 0.3, 1]}}}"""
        );
        Assert.Equal(4, TrialCount.CountDifferent(ResolvedSpec.Of(spec).Complete));
    }

    [Fact]
    public void A_weight_beside_searched_objectives_warns_that_it_counts_in_all_of_them()
    {
        var spec = Specs.Of(
            """{"name": "n", "parameters": {"diversity_loss": {"values": ["mode_seeking", "divco"]}}, "trial": {"lambdaContra": 2}}"""
        );

        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        Assert.Equal("trial.lambda_contra", Assert.Single(SweepSpecRules.Warnings(ResolvedSpec.Of(spec))).Field);
        Assert.Empty(
            SweepSpecRules.Warnings(
                ResolvedSpec.Of(
                    Specs.Of(
                        """{"name": "n", "parameters": {"diversity_loss": {"values": ["none", "divco"]}}, "trial": {"lambdaContra": 2}}"""
                    )
                )
            )
        );
    }

    [Theory]
    [InlineData("float32", 1)]
    [InlineData("bf16", 0)]
    public void Trials_that_would_take_turns_on_GPUs_get_a_warning(string other, int warnings)
    {
        var spec = Specs.Of($$"""{"name": "n", "parameters": {"precision": {"values": ["tf32", "{{other}}"]} } }""");
        Assert.Equal(
            warnings,
            SweepSpecRules.Warnings(ResolvedSpec.Of(spec)).Count(warning => warning.Field == "parameters.precision")
        );
    }

    [Fact]
    public void Batch_norm_over_shards_of_negatives_refuses_a_new_sweep_that_asks_for_joined_calls()
    {
        var spec = Specs.Of("""{"name": "n", "trial": {"shards": {"negatives": 2}, "scheme": "joined"}}""");

        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        var refusal = Assert.Single(SweepSpecRules.Refusals(ResolvedSpec.Of(spec)));
        Assert.Equal("trial.scheme", refusal.Field);
        Assert.Contains("whole_batches", refusal.Description);
    }

    [Theory]
    [InlineData(""" "trial": {"shards": {"negatives": 2}}""", "whole_batches")]
    [InlineData(""" "parameters": {"shards.negatives": {"values": [1, 2]}}""", "whole_batches")]
    [InlineData(""" "trial": {"model": {"generator": "Mine"}}""", "whole_batches")]
    [InlineData(""" "trial": {"model": {"generator": "Mine"}, "scheme": "joined"}""", "")]
    [InlineData(""" "trial": {"shards": {"negatives": 2}, "model": {"norm": "instance"}}""", "")]
    [InlineData(""" "trial": {}""", "")]
    public void Only_a_new_sweep_that_needs_them_gets_whole_batches_and_an_extension_keeps_its_scheme(
        string fields,
        string scheme
    )
    {
        var given = Specs.Of($$"""{"name": "n", {{fields}}}""");
        var earlier = ResolvedSpec.Of(given).Complete;
        var begun = ResolvedSpec.Of(OpenFields.FillNew(given, source: null));

        Assert.Equal(scheme, begun.Complete.Trial.Scheme);
        Assert.Empty(SweepSpecRules.Check(begun).Concat(SweepSpecRules.Refusals(begun)));
        Assert.All([earlier, begun.Complete], stored =>
            Assert.Equal(stored, ResolvedSpec.Of(StoredChoices.Keep(given, stored)).Complete)
        );
    }

    [Theory]
    [InlineData("class_conditional")]
    [InlineData("paired")]
    [InlineData("unpaired")]
    public void Shards_and_resources_change_no_other_default(string task)
    {
        var plain = Complete(""" "resources": {}""", "{}");

        Assert.Equal(8, plain.ContrastEvery);
        Assert.Equal(plain, Complete(""" "resources": {}""", """{"negatives": 2}"""));
        Assert.Equal(plain, Complete(""" "resources": {}""", """{"data": 8, "negatives": 5}"""));
        Assert.Equal(plain, Complete(""" "parameters": {"shards.negatives": {"values": [1, 2]}}""", "{}"));
        Assert.Equal(plain, Complete(""" "resources": {"workers": 2, "activation_memory": "one_shard"}""", "{}"));

        TrialSpec Complete(string fields, string shards)
        {
            var spec = Specs.Of(
                $$"""{"name": "n", {{fields}}, "trial": {"task": "{{task}}", "shards": {{shards}} } }"""
            );
            return new(ResolvedSpec.Of(spec).Complete.Trial) { Shards = null };
        }
    }
}
