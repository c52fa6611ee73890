using CsCheck;
using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests.Spec;

public sealed class SweepFileTests
{
    internal const string Valid = """
        apiVersion: divco/v1
        kind: Sweep
        metadata: {name: fashion-tau}
        spec:
          seed: 42
          method: random                      # grid | random
          goal: {diversity: maximize}
          parameters:
            lambda_contra: {distribution: log_uniform, min: 0.1, max: 10}
            tau: {values: [0.1, 0.5, 1.0]}
            model.norm: {values: [instance, "none"]}
          limits: {max_trials: 12, max_concurrent: 2, max_failed: 3}
          resources: {workers: 2}
          trial:
            task: class_conditional
            dataset: {name: modes}
            model: {width: 32}
            optimizer: {lr: 1e-3}
            batch_size: 64
            feature_norm: false
            seed: 18446744073709551615
            shards: {data: 4, negatives: 1}
        """;

    [Fact]
    public void A_valid_file_gives_the_complete_spec()
    {
        var file = SweepFile.Parse("sweep.yaml", Valid);

        Assert.Empty(file.Errors);
        Assert.Empty(file.Warnings);
        var expected = new SweepSpec
        {
            Name = "fashion-tau",
            Seed = 42,
            Method = "random",
            Goal =
            {
                new Metric { Name = "diversity", Direction = "maximize" },
            },
            Limits = new Limits
            {
                MaxTrials = 12,
                MaxConcurrent = 2,
                MaxFailed = 3,
            },
            Resources = new Resources { Workers = WorkerCount.Exactly(2) },
            Trial = new TrialSpec
            {
                Task = "class_conditional",
                Dataset = new DatasetSpec { Name = "modes" },
                Model = new ModelSpec { Width = 32 },
                Optimizer = new OptimizerSpec { Lr = 1e-3 },
                BatchSize = 64,
                FeatureNorm = false,
                Seed = ulong.MaxValue,
                Shards = new ShardsSpec { Data = 4, Negatives = 1 },
            },
        };
        expected.Parameters.Add(
            "lambda_contra",
            new ParameterSpec
            {
                Distribution = "log_uniform",
                Min = 0.1,
                Max = 10,
            }
        );
        expected.Parameters.Add(
            "tau",
            new ParameterSpec { Values = { Value.ForNumber(0.1), Value.ForNumber(0.5), Value.ForNumber(1) } }
        );
        expected.Parameters.Add(
            "model.norm",
            new ParameterSpec { Values = { Value.ForString("instance"), Value.ForString("none") } }
        );
        Assert.Equal(expected, file.Spec);
    }

    /// <summary>Each case replaces a line of the valid file. The error must give the right position, and tell the user how to fix it.</summary>
    [Theory]
    [InlineData(
        "apiVersion: divco/v1",
        "apiVersion: divco/v2",
        "f:1:13: error: apiVersion: expected divco/v1, found 'divco/v2'"
    )]
    [InlineData("kind: Sweep", "kind: Sweep\nmetdata: 1", "f:3:1: error: metdata:", "metadata")]
    [InlineData(
        "metadata: {name: fashion-tau}",
        "metadata: {name: Fashion}",
        "f:3:18: error: metadata.name:",
        "'Fashion'",
        "valid name"
    )]
    [InlineData(
        "metadata: {name: fashion-tau}",
        "metadata: {name: 12}",
        "f:3:18: error: metadata.name:",
        "'12'",
        "string"
    )]
    [InlineData("metadata: {name: fashion-tau}", "metadata: {}", "f:3:11: error: metadata.name: is missing")]
    [InlineData("metadata: {name: fashion-tau}", "", "f:1:1: error: metadata:", "name")]
    [InlineData("  seed: 42", "  seed: 42.5", "f:5:9: error: seed:", "'42.5'", "whole number")]
    [InlineData("  seed: 42", "  seed: -1", "f:5:9: error: seed:", "'-1'", "whole number", "0")]
    [InlineData("  seed: 42", "  seed:", "f:5:3: error: seed:", "no value")]
    [InlineData("  seed: 42", "  name: x", "f:5:3: error: name: unknown key")]
    [InlineData("  seed: 42", "  seed: *a", "f:5:9: error:", "anchor &a")]
    [InlineData("  seed: 42", "  seed: !mine 42", "f:5:9: error:", "tags", "!!float")]
    [InlineData("  seed: 42", "  seed: !!str 42", "f:5:9: error: seed:", "'42'", "whole number")]
    [InlineData("  seed: 42", "  seed: !!map {}", "f:5:9: error:", "tags")]
    [InlineData("  seed: 42", "  seed: 42\n  seed: 43", "f:6:3: error:", "duplicate", "'seed'", "line 5")]
    [InlineData("  seed: 42", "  [a]: 42", "f:5:3: error:", "list", "key")]
    [InlineData("  goal: {diversity: maximize}", "  goal: frechet", "f:7:9: error: goal:", "'frechet'", "unknown")]
    [InlineData(
        "    tau: {values: [0.1, 0.5, 1.0]}",
        "    tua: {values: [1]}",
        "f:10:5: error: parameters.tua:",
        "tau"
    )]
    [InlineData(
        "    tau: {values: [0.1, 0.5, 1.0]}",
        "    tau: {values: [1, -1]}",
        "f:10:23: error: parameters.tau.values[1]:",
        "-1"
    )]
    [InlineData(
        "    tau: {values: [0.1, 0.5, 1.0]}",
        "    tau: {values: 1}",
        "f:10:19: error: parameters.tau.values:",
        "list",
        "'1'"
    )]
    [InlineData(
        "    tau: {values: [0.1, 0.5, 1.0]}",
        "    tau: {values: [1, [2]]}",
        "f:10:23: error: parameters.tau.values[1]:",
        "list"
    )]
    [InlineData(
        "    tau: {values: [0.1, 0.5, 1.0]}",
        "    tau: {value: [1]}",
        "f:10:11: error: parameters.tau.value:",
        "values"
    )]
    [InlineData("    tau: {values: [0.1, 0.5, 1.0]}", "    tau: {}", "f:10:5: error: parameters.tau:", "nothing")]
    [InlineData(
        "    tau: {values: [0.1, 0.5, 1.0]}",
        "    steps: {values: [9007199254740993]}",
        "f:10:22: error: parameters.steps.values[0]:",
        "'9007199254740993'"
    )]
    [InlineData(
        "  resources: {workers: 2}",
        "  resources: {workers: 5}",
        "f:13:24: error: resources.workers:",
        "5 workers",
        "4 shards"
    )]
    [InlineData("    task: class_conditional", "    tau: 1", "f:15:10: error: trial.tau:", "trial", "parameters")]
    [InlineData(
        "    task: class_conditional",
        "    radius: 3.5",
        "f:15:13: error: trial.radius:",
        "3.5",
        "above 0",
        "most 3"
    )]
    [InlineData("    task: class_conditional", "    radius: .nan", "f:15:13: error: trial.radius:", "'.nan'", "finite")]
    [InlineData(
        "    task: class_conditional",
        "    radius: 1e999",
        "f:15:13: error: trial.radius:",
        "'1e999'",
        "finite"
    )]
    [InlineData(
        "    task: class_conditional",
        "    radius: '1'",
        "f:15:13: error: trial.radius:",
        "'1'",
        "without quotes"
    )]
    [InlineData(
        "    task: class_conditional",
        "    lamda_contra: 1",
        "f:15:5: error: trial.lamda_contra:",
        "lambda_contra"
    )]
    [InlineData(
        "    task: class_conditional",
        "    task: true",
        "f:15:11: error: trial.task:",
        "'true'",
        "string",
        "quotes"
    )]
    [InlineData(
        "    model: {width: 32}",
        "    model: 32",
        "f:17:12: error: trial.model:",
        "mapping",
        "'32'",
        "divco explain trial.model"
    )]
    [InlineData(
        "    model: {width: 32}",
        "    model: {width: wide}",
        "f:17:20: error: trial.model.width:",
        "'wide'",
        "whole number"
    )]
    [InlineData(
        "    model: {width: 32}",
        "    model: {width: 9999999999}",
        "f:17:20: error: trial.model.width:",
        "'9999999999'",
        "whole number"
    )]
    [InlineData(
        "    feature_norm: false",
        "    feature_norm: no",
        "f:20:19: error: trial.feature_norm:",
        "'no'",
        "true",
        "false",
        "YAML 1.2"
    )]
    [InlineData(
        "    shards: {data: 4, negatives: 1}",
        "    shards: {data: 3}",
        "f:22:20: error: trial.shards.data:",
        "3",
        "batch_size 64"
    )]
    [InlineData("    shards: {data: 4, negatives: 1}", "    shards: {data: 4", "error: not valid YAML")]
    [InlineData("    shards: {data: 4, negatives: 1}", "---\na: 1", "error:", "one sweep")]
    public void A_bad_line_is_named_with_line_and_column(string line, string bad, params string[] values)
    {
        var file = SweepFile.Parse("f", Valid.Replace(line, bad));

        Assert.Mentions(file.ToMessage(Assert.Single(file.Errors), MessageKind.Error).ToString(), values);
    }

    /// <summary>Users add the tag <c>!!float</c>, because other YAML parsers read a number such as 1e-5 as text.</summary>
    [Theory]
    [InlineData("!!float 1e-5")]
    [InlineData("!!float '1e-5'")]
    [InlineData("1e-5")]
    public void A_number_may_have_a_tag(string number)
    {
        var file = SweepFile.Parse("f", Valid.Replace("lr: 1e-3", $"lr: {number}"));
        Assert.Empty(file.Errors);
        Assert.Equal(1e-5, file.Spec.Trial.Optimizer.Lr);
    }

    /// <summary>Field names that users know from other tools, and fields in the wrong group.</summary>
    [Theory]
    [InlineData("    batch_size: 64", "    learning_rate: 1e-3", "trial.learning_rate:", "trial.optimizer.lr", "Adam")]
    [InlineData("    batch_size: 64", "    max_epochs: 3", "trial.max_epochs:", "epochs")]
    [InlineData("  seed: 42", "  gpus: 2", "gpus:", "resources.workers", "Devices")]
    [InlineData("  seed: 42", "  batch_size: 32", "batch_size:", "trial.batch_size")]
    [InlineData("    batch_size: 64", "    dropout: 0.5", "trial.dropout:", "'divco explain trial'")]
    [InlineData(
        "    tau: {values: [0.1, 0.5, 1.0]}",
        "    learning-rate: {values: [1]}",
        "parameters.learning-rate:",
        "optimizer.lr"
    )]
    [InlineData(
        "    tau: {values: [0.1, 0.5, 1.0]}",
        "    dropout: {values: [1]}",
        "parameters.dropout:",
        "'divco explain trial'"
    )]
    public void A_name_from_elsewhere_is_answered_with_ours(string line, string bad, params string[] values)
    {
        var file = SweepFile.Parse("f", Valid.Replace(line, bad));
        var found = file.ToMessage(Assert.Single(file.Errors), MessageKind.Error).ToString();
        Assert.Mentions(found, values);
        Assert.InRange(found.Length, 1, 250);
    }

    /// <summary>If the indentation is wrong, the error must say so, and tell the user which line to indent differently.</summary>
    [Theory]
    [InlineData("    batch_size: 64", "   batch_size: 64", "f:19:4: error:", "3 spaces", "2 or 4")]
    [InlineData("    batch_size: 64", "      batch_size: 64", "f:19:7: error:", "6 spaces", "by 4")]
    [InlineData("    batch_size: 64", "\tbatch_size: 64", "f:19:1: error:", "tab", "spaces")]
    [InlineData("  seed: 42", " seed: 42", "f:6:3: error:", "2 spaces", "by 1")]
    public void A_wrong_indent_is_named(string line, string bad, params string[] values)
    {
        var file = SweepFile.Parse("f", Valid.Replace(line, bad.Replace("\\t", "\t")));
        Assert.Mentions(file.ToMessage(Assert.Single(file.Errors), MessageKind.Error).ToString(), values);
    }

    /// <summary>Brackets in comments and quoted text don't open a list, so the next lines must still be indented correctly.</summary>
    [Theory]
    [InlineData("  seed: 42  # from [0, 100)")]
    [InlineData("  seed: \"4\\\"2 {\"")]
    [InlineData("  seed: 'it''s ['")]
    public void A_wrong_indent_is_named_after_a_line_with_brackets_in_text(string line)
    {
        var text = Valid.Replace("  seed: 42", line).Replace("    batch_size: 64", "   batch_size: 64");
        var file = SweepFile.Parse("f", text);
        Assert.StartsWith(
            "f:19:4: error: indented by 3 spaces",
            file.ToMessage(Assert.Single(file.Errors), MessageKind.Error).ToString()
        );
    }

    [Fact]
    public void All_errors_come_at_once_in_the_order_of_the_lines()
    {
        var file = SweepFile.Parse(
            "f",
            """
            apiVersion: divco/v1
            kind: Swep
            metadata: {name: x, label: y}
            spec:
              methd: grid
              resources: {workers: many}
              trial:
                tau: -1
                batch_size: 32
                shards: {data: 5}
            """
        );
        Assert.Equal([2, 3, 5, 6, 8, 10], file.Errors.Select(error => error.Place.Line));
    }

    [Theory]
    [InlineData("")]
    [InlineData("# nothing")]
    [InlineData("x")]
    [InlineData("[]")]
    [InlineData("{}")]
    [InlineData("\0")]
    [InlineData("a: *b")]
    [InlineData("? {a: b}\n: c")]
    public void Anything_but_a_sweep_is_an_error(string text) => Assert.NotEmpty(SweepFile.Parse("f", text).Errors);

    [Theory]
    [InlineData("{program: train.py, method: grid, parameters: {lr: {values: [1, 2]}}}", "W&B")]
    [InlineData("{method: bayes, metric: {name: psnr, goal: maximize}, parameters: {}}", "W&B")]
    [InlineData("{defaults: [{model: small}], lr: 0.1}", "Hydra")]
    [InlineData("{apiVersion: kubeflow.org/v1beta1, kind: Experiment, spec: {maxTrialCount: 3}}", "Katib")]
    public void A_file_of_another_tool_gets_one_error_that_names_it(string text, string tool) =>
        Assert.Mentions($"{Assert.Single(SweepFile.Parse("f", text).Errors)}", tool, "docs/sweeps.md");

    [Fact]
    public void A_file_that_is_large_or_binary_is_an_error_of_its_first_line()
    {
        using var folder = new TemporaryFolder();
        var large = Path.Combine(folder.Path, "large.yaml");
        var binary = Path.Combine(folder.Path, "binary.yaml");
        File.WriteAllText(large, Valid + new string(' ', YamlReader.MaxBytes));
        File.WriteAllBytes(binary, [0xff, 0xfe, 0x80]);

        Assert.Contains("larger than 1048576 bytes", Assert.Single(SweepFile.Read(large).Errors).Description);
        Assert.Contains("UTF-8", Assert.Single(SweepFile.Read(binary).Errors).Description);
    }

    [Fact]
    public async Task A_missing_file_is_reported_without_a_line()
    {
        using var folder = new TemporaryFolder();
        File.WriteAllText(Path.Combine(folder.Path, "sweep.yaml"), Valid);
        var missing = await Divco.RunAsync("validate", Path.Combine(folder.Path, "sweeep.yaml"));
        var directory = await Divco.RunAsync("verify", folder.Path);
        Assert.Equal((3, 3), (missing.Code, directory.Code));
        Assert.Mentions(missing.Error, $"{folder.Path}/sweeep.yaml", "sweep.yaml");
        Assert.Mentions(directory.Error, folder.Path, $"divco init {folder.Path}");
    }

    [Fact]
    public void Deep_and_wide_files_end_in_an_error()
    {
        Assert.Contains("32 levels", Assert.Single(SweepFile.Parse("f", new string('[', 100_000)).Errors).Description);
        Assert.NotEmpty(SweepFile.Parse("f", string.Concat(Enumerable.Repeat("- ", 100_000))).Errors);
        Assert.Contains(
            $"{YamlReader.MaxNodes} values",
            Assert
                .Single(
                    SweepFile.Parse("f", "[" + string.Concat(Enumerable.Repeat("1,", YamlReader.MaxNodes)) + "]").Errors
                )
                .Description
        );
    }

    [Fact]
    public void A_warning_has_a_position()
    {
        var file = SweepFile.Parse(
            "f",
            Valid.Replace("model.norm: {values: [instance, \"none\"]}", "radius: {values: [0.001, 0.002]}")
        );

        Assert.Empty(file.Errors);
        Assert.StartsWith(
            "f:11:5: warning: parameters.radius: ",
            file.ToMessage(Assert.Single(file.Warnings), MessageKind.Warning).ToString()
        );
    }

    [Fact]
    public void What_the_protocol_writes_is_read_back()
    {
        var spec = SweepFile.Parse("f", Valid).Spec;
        foreach (
            var written in (SweepSpec[])
                [spec, ResolvedSpec.Of(spec).Complete, ResolvedSpec.Of(new SweepSpec { Name = "2026" }).Complete]
        )
        {
            var file = SweepFile.Parse("f", SweepDocument.Write(written));
            Assert.Empty(file.Errors);
            Assert.Equal(written, file.Spec);
        }
    }

    /// <summary>YAML 1.1, which PyYAML still reads, takes such a word for a truth value.</summary>
    [Theory]
    [InlineData("no")]
    [InlineData("on")]
    [InlineData("true")]
    public void A_written_name_stays_a_text_for_every_YAML_reader(string name) =>
        Assert.Contains(
            $"name: \"{name}\"",
            SweepDocument.Write(new SweepSpec { Name = name }),
            StringComparison.Ordinal
        );

    /// <summary>For any content, reading a file returns a spec or errors with positions. It never throws.</summary>
    [Fact]
    [Trait("speed", "slow")]
    public void Mutated_files_never_crash_the_reader()
    {
        const string Alphabet = "{}[]:,-#&*!|>'\"%@`?~\n\t \0é0123456789.eE+aτ\U0001F600";
        var mutation = Gen.Select(Gen.Int[0, Valid.Length], Gen.Int[0, 12], Gen.Char[Alphabet].Array[0, 8]);
        mutation
            .Array[1, 4]
            .Sample(
                mutations =>
                {
                    var text = Valid;
                    foreach (var (at, removed, inserted) in mutations)
                    {
                        var start = Math.Min(at, text.Length);
                        text = text.Remove(start, Math.Min(removed, text.Length - start))
                            .Insert(start, new string(inserted));
                    }

                    var file = SweepFile.Parse("f", text);
                    Assert.All(file.Errors, error =>
                        Assert.True(
                            error.Place is { Line: >= 1, Column: >= 1 } && error.Description.Length is > 0 and < 2000
                        )
                    );
                    if (file.Errors.Count == 0)
                    {
                        Assert.Equal(
                            file.Spec,
                            SweepSpec.Parser.ParseFrom(Google.Protobuf.MessageExtensions.ToByteArray(file.Spec))
                        );
                    }
                },
                iter: 1000
            );
    }

    [Theory]
    [InlineData("tau", "[0.1, 1]", 0)]
    [InlineData("model.norm", "[instance, \"none\"]", 0)]
    [InlineData("arguments.sizes", "[[1, 2], null]", 0)]
    [InlineData("tau", "[0.1, -1]", 1)]
    [InlineData("tau", "[]", 1)]
    public void A_list_of_values_means_the_same_in_a_file_and_in_an_option(string field, string list, int errors)
    {
        var trial = field.StartsWith("arguments.", StringComparison.Ordinal) ? "{module: a.py:A}" : "{}";
        var start = $"apiVersion: divco/v1\nkind: Sweep\nmetadata: {{name: a}}\nspec:\n  trial: {trial}\n";

        var written = SweepFile.Parse("f", $"{start}  parameters: {{{field}: {list}}}");
        var spelledOut = SweepFile.Parse("f", $"{start}  parameters: {{{field}: {{values: {list}}}}}");
        var typed = SweepDraft.Parse("f", start).Change(FieldChanges.Parse([$"parameters.{field}={list}"])).Resolve();

        Assert.Equal(spelledOut.Spec, written.Spec);
        Assert.Equal(typed.Spec, written.Spec);
        Assert.Equal(
            errors,
            written.Errors.Count(error => error.Field.StartsWith("parameters", StringComparison.Ordinal))
        );
    }

    [Theory]
    [InlineData("R", "radius")]
    [InlineData("N", "negatives")]
    [InlineData("num_negative", "negatives")]
    [InlineData("B", "batch_size")]
    [InlineData("τ", "tau")]
    [InlineData("λ", "lambda_contra")]
    [InlineData("lambda", "lambda_contra")]
    [InlineData("λ_contra", "lambda_contra")]
    [InlineData(@"\lambda_{contra}", "lambda_contra")]
    [InlineData("lambda_contrastive", "lambda_contra")]
    [InlineData("λ_opt", "lambda_l1")]
    [InlineData("λ_KL", "lambda_kl")]
    [InlineData("λ_z", "lambda_z")]
    [InlineData("nz", "latent_dim")]
    [InlineData("model.Z", "latent_dim")]
    [InlineData("featnorm", "feature_norm")]
    [InlineData("optimizer.β1", "beta1")]
    public void A_symbol_of_the_paper_gets_a_hint_at_its_field(string symbol, string field)
    {
        foreach (var change in (string[])[$"{symbol}=1", $"parameters.{symbol}=[1, 2]"])
        {
            var file = SweepDraft.Parse("f", Valid).Change(FieldChanges.Parse([change])).Resolve();
            Assert.Matches($@"did you mean [\w.]*{field}\?", Assert.Single(file.Errors).Description);
        }
    }

    [Fact]
    public void Shards_never_replace_a_suggested_objective()
    {
        var draft = SweepDraft.Empty.Suggest("spec: {trial: {diversity_loss: none}}");

        var file = draft.Change(FieldChanges.Parse(["shards.negatives=2"])).Resolve();

        Assert.Equal("none", file.Spec.Trial.DiversityLoss);
        Assert.Equal("trial.shards.negatives", Assert.Single(file.Errors).Field);
    }
}
