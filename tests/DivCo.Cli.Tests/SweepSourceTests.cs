using System.Text.Json.Nodes;
using DivCo.Cli.Commands;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Pictures;
using DivCo.Workers;

namespace DivCo.Cli.Tests;

/// <summary>The sweep that a command line describes, and its id. tests/python/test_inputs.py also trains such sweeps.</summary>
public sealed class SweepSourceTests : IDisposable
{
    private const string Classes = "task=class_conditional";

    private readonly TemporaryFolder _folder = new();
    private readonly StringWriter _output = new();

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    private Terminal Terminal => new(_output, _output, live: false);

    public void Dispose()
    {
        _output.Dispose();
        _folder.Dispose();
    }

    [Fact]
    public async Task Set_changes_fields_of_the_metadata_the_sweep_and_the_trial()
    {
        var file = Write("trial: {dataset: {name: modes}, steps: 9, model: {width: 4}, evaluation: {}}");
        string[] changes = ["name=no", "seed=7", "limits={max_trials: 3}", "steps=5", "steps=6", "model.latent_dim=8"];
        var spec = (await Resolve(file, [.. changes, "evaluation=null"])).Spec;
        Assert.Equal(("no", 7UL, 3), (spec.Name, spec.Seed, spec.Limits.MaxTrials));
        Assert.Equal((6, 4, 8), (spec.Trial.Steps, spec.Trial.Model.Width, spec.Trial.Model.LatentDim));
        Assert.Null(spec.Trial.Evaluation);
    }

    [Theory]
    [InlineData("optimizer.clip=null", "max_grad_norm")]
    [InlineData("optimizer={average: null}", "ema_decay")]
    [InlineData("optimiser.lr=null", "optimizer")]
    [InlineData("validation=null", "divco.Loop")]
    [InlineData("step=100", "mean steps")]
    [InlineData("parameters.step=[100]", "mean steps")]
    public async Task A_misspelled_change_gets_the_right_name(string change, string meant)
    {
        var changed = await Resolve(Write("trial: {dataset: {name: modes}}"), change);
        Assert.Mentions(Assert.Single(changed.Errors).Description, meant);
    }

    [Theory]
    [InlineData("parameters.module=[1, 2]")]
    [InlineData("parameters.module=[true]")]
    public async Task Images_are_not_checked_for_trials_that_cannot_be_created(string change) =>
        Assert.False((await Resolve(Write("trial: {dataset: {name: modes}}"), change)).HasUsableDataset);

    [Fact]
    public async Task A_search_replaces_a_fixed_value_and_the_other_way_round()
    {
        var file = Write(
            "parameters: {tau: {values: [1, 2]}, lambda_contra: {distribution: uniform, min: 1, max: 2}}, trial: {optimizer: {lr: 0.1}}"
        );
        var changed = await Resolve(
            file,
            "tau=3",
            "parameters.optimizer.lr=[0.1, 0.2]",
            "parameters={lambda_contra: [4]}"
        );
        Assert.Empty(changed.Errors);
        Assert.Equal(3, changed.Spec.Trial.Tau);
        Assert.Equal(["lambda_contra", "optimizer.lr"], changed.Spec.Parameters.Keys.Order());
        Assert.False(changed.Spec.Parameters["lambda_contra"].HasDistribution);

        var both = await Resolve(file, "tau=3", "parameters.tau=[1, 2]");
        Assert.Equal("trial.tau", Assert.Single(both.Errors).Field);
    }

    [Fact]
    public async Task A_path_is_relative_to_the_file_that_has_it_or_else_to_the_current_folder()
    {
        var file = Write("trial: {dataset: {name: modes}, evaluation: {features: d.safetensors}}");
        var found = (await Resolve(file, "evaluation.perceptual=g.safetensors")).Spec.Trial.Evaluation;
        Assert.Equal((Path.GetFullPath("g.safetensors"), At("d.safetensors")), (found.Perceptual, found.Features));
    }

    [Theory]
    [InlineData("steps", "--set steps", "FIELD=VALUE")]
    [InlineData("steps=", "--set steps=", "null")]
    [InlineData("model={width: 4", "--set model=", "YAML")]
    [InlineData("stpes=3", "trial.stpes", "steps")]
    [InlineData("model.width.x=3", "trial.model.width", "a mapping")]
    public async Task A_wrong_change_is_refused(string change, params string[] named)
    {
        var call = await Divco.RunAsync("validate", "{dataset: {name: modes}}", "--set", change);
        Assert.Equal(2, call.Code);
        Assert.Mentions(call.Error, named);
    }

    [Fact]
    public async Task Messages_in_JSON_have_their_field_and_its_place()
    {
        var file = Write("trial: {tua: 1}");
        var call = await Divco.RunAsync("run", file, "--set", "stpes=3", "--message-format", "json");
        var messages =
            from line in call.Error.Split('\n', StringSplitOptions.RemoveEmptyEntries)
            let message = JsonNode.Parse(line)!
            select (
                (string?)message["kind"],
                (string?)message["field"],
                (string?)message["file"],
                (int?)message["line"]
            );
        Assert.Equal([("error", "trial.stpes", null, null), ("error", "trial.tua", file, 4)], messages);
    }

    [Fact]
    public async Task A_folder_gets_the_settings_of_init_where_they_fit_the_given_ones()
    {
        var photos = Photos.Write(At("photos"));
        Assert.Equal(
            0,
            (await Divco.RunAsync("init", photos, "--task", "class_conditional", "--file", At("init.yaml"))).Code
        );
        var written = SweepFile.Read(At("init.yaml")).Spec;
        var suggested = (await Resolve(photos, Classes)).Spec;

        // A sweep gets these defaults when it begins, whatever its source.
        written = OpenFields.FillNew(written, source: null);

        // Only init counts this machine's devices.
        written.Trial.Shards.Data = 2;
        written.Trial.Steps = suggested.Trial.Steps;
        written.Trial.Checkpoint = suggested.Trial.Checkpoint;
        Assert.Equal(written, suggested);

        var plain = await Resolve(
            photos,
            Classes,
            "diversity_loss=none",
            "batch_size=5",
            "parameters.optimizer.lr=[0.1, 0.2]"
        );
        Assert.Empty(plain.Errors);
        Assert.Empty(plain.Suggestions.Keys.Intersect(["negatives", "shards.data", "optimizer.lr"]));

        var contrastive = await Resolve(photos, Classes, "parameters.tau=[0.1, 1]");
        Assert.Empty(contrastive.Errors);
        Assert.Equal("divco", contrastive.Resolved.Complete.Trial.DiversityLoss);

        var unfit = await Resolve(photos, Classes, "diversity_loss=none", "negatives=4");
        Assert.Equal("trial.negatives", Assert.Single(unfit.Errors).Field);
    }

    [Fact]
    public async Task A_repeated_call_keeps_what_an_earlier_release_has_suggested_for_a_folder()
    {
        Photos.Write(At("photos/train"));
        Photos.Write(At("photos/test"));
        var source = await Open(At("photos"), Classes);
        var today = source.Resolve();
        Assert.Null(today.Spec.Trial.Evaluation);

        var stored = OpenFields.Without(today.Resolved.Complete, [SplitFields.Version]);
        stored.Trial.Dataset.Flip = true;
        var kept = source.Continuing(new(new() { Spec = stored }, CallObserver.Observe(today))).Resolve().Spec.Trial;
        Assert.Equal((true, true, false), (kept.Dataset.Flip, kept.Dataset.HoldOut, kept.Dataset.HasSplitVersion));
        Assert.NotNull(kept.Evaluation);
    }

    [Theory]
    [InlineData(true, "steps=7")]
    [InlineData(false, "seed=7")]
    public async Task A_step_is_only_measured_if_its_time_decides_the_steps(bool trainsHere, string change)
    {
        var source = await Open(Photos.Write(At("photos")), Classes, change);
        source = source with { Proposal = source.Proposal! with { HasGpus = true } };
        var file = source.Resolve();
        Assert.Same(file.Resolved, await source.BeginAsync(file, trainsHere, Terminal, Cancel));
    }

    [Theory]
    [InlineData(0.0007)]
    [InlineData(0.0613)]
    [InlineData(170)]
    public async Task A_sweep_continues_with_its_measured_steps_and_its_extended_limits(double stepSeconds)
    {
        var source = await Open(Photos.Write(At("photos")), Classes);
        var size = source.Proposal!.Size with { StepSeconds = stepSeconds };
        var began = (source with { Proposal = source.Proposal with { Size = size } }).Resolve().Spec;
        var earlier = ResolvedSpec.Of(began).Complete;
        earlier.Limits.MaxTrials += 3;
        Assert.NotEqual(earlier.Trial.Steps, source.Resolve().Spec.Trial.Steps);
        Assert.Equal(
            earlier,
            source
                .Continue(source.Resolve(), new(new() { Spec = earlier }, CallObserver.Observe(source.Resolve())))
                .Complete
        );
    }

    [Theory]
    [InlineData("photos/a/0.png", "trial: {dataset: {name: image-folder, path: photos}}")]
    [InlineData("photos/a/0.png", "trial: {dataset: {name: image-folder, path: link}}")]
    [InlineData(
        "photos/a/0.png",
        "parameters: {dataset.path: {values: [others, photos]}}, trial: {dataset: {name: image-folder}}"
    )]
    [InlineData(
        "photos/a/0.png",
        "parameters: {model.channels: {distribution: int_uniform, min: 1, max: 3}}, trial: {dataset: {name: image-folder, path: photos}}"
    )]
    [InlineData("second.safetensors", "trial: {evaluation: {features: second.safetensors}}")]
    [InlineData(
        "second.safetensors",
        "parameters: {evaluation.features: {values: [first.safetensors, second.safetensors]}}, trial: {evaluation: {}}"
    )]
    public async Task A_call_differs_by_the_content_of_a_file_and_not_by_its_time(string changed, string spec)
    {
        foreach (var number in Enumerable.Range(0, 4))
        {
            foreach (var folder in (string[])["photos", "others"])
            {
                Directory.CreateDirectory(At($"{folder}/{"aabb"[number]}"));
                File.WriteAllBytes(At($"{folder}/{"aabb"[number]}/{number}.png"), Draw(number));
            }
        }

        Directory.CreateSymbolicLink(At("link"), At("photos"));
        foreach (var name in (string[])["first", "second"])
        {
            File.WriteAllText(At($"{name}.safetensors"), "weights");
        }

        var file = Write(spec);
        var before = await Observe(file);
        File.WriteAllBytes(At(changed), File.ReadAllBytes(At(changed)));
        Assert.Empty((await Observe(file)).ListDifferences(before));

        var time = File.GetLastWriteTimeUtc(At(changed));
        var content = Path.GetExtension(changed) switch
        {
            ".png" => Draw(5),
            _ => "WEIGHTS"u8.ToArray(),
        };
        File.WriteAllBytes(At(changed), content);
        File.SetLastWriteTimeUtc(At(changed), time);
        var after = await Observe(file);
        Assert.NotEmpty(after.ListDifferences(before));
        Assert.Equal(before.Settings, after.Settings);

        static byte[] Draw(int shade) => ImagePng.Encode([.. Enumerable.Repeat(shade / 8f, 8 * 8)], 1, 8);
    }

    [Fact]
    public async Task The_id_of_the_longest_name_is_valid()
    {
        var name = new string('a', SweepId.MaxNameLength);
        Assert.True(SweepId.IsValid(SweepFinder.CreateId(name, await Observe($"{{name: {name}}}"))));
    }

    [Theory]
    [InlineData("resources.workers=2", null)]
    [InlineData("note=again", null)]
    [InlineData("steps=5000", true)]
    [InlineData("limits.max_trials=50", true)]
    [InlineData("checkpoint.every=7", true)]
    [InlineData("evaluation={}", true)]
    [InlineData("parameters.tau=[0.1, 0.5, 1]", true)]
    [InlineData("model.image_size=[32, 32]", true)]
    [InlineData("parameters.tau=[0.1, 0.5]", false)]
    [InlineData("parameters.radius=[0.1]", false)]
    [InlineData("optimizer.lr=0.01", false)]
    [InlineData("seed=3", false)]
    public async Task Trials_are_kept_unless_a_change_concerns_their_weights(string change, bool? keepsTrials)
    {
        const string Sweep = "{steps: 100, shards.data: 2, model.image_size: 32, parameters.tau: [0.5, 1]}";
        var before = ResolvedSpec.Of((await Resolve(Sweep)).Spec).Complete;
        var changes = SettingChanges.List(before, ResolvedSpec.Of((await Resolve(Sweep, change)).Spec).Complete, _ =>
            true
        );
        Assert.Equal(keepsTrials, changes.Count == 0 ? null : changes.TrueForAll(one => one.KeepsTrials));
    }

    [Theory]
    [InlineData("dataset.flip=true")]
    [InlineData("dataset.name=modes")]
    [InlineData("dataset.path=/photos")]
    [InlineData("model.image_size=64")]
    [InlineData("task=paired")]
    public async Task A_loop_has_no_settings_for_images(string change)
    {
        var file = await Resolve($"{{name: s, module: {new string('a', 64)}}}", change);
        var error = Assert.Single(file.Errors);
        Assert.Equal($"trial.{change.Split('=')[0]}", error.Field);
        Assert.Mentions(error.Description, "built-in tasks", "ImageFolder");
    }

    [Fact]
    public async Task A_loop_takes_no_folder_and_the_task_tensors_needs_a_loop()
    {
        var refused = await Divco.RunAsync("validate", Photos.Write(At("photos")), "--set", "module=train.py:main");
        Assert.Mentions(refused.Error, "photos", "ImageFolder");
        Assert.Mentions((await Divco.RunAsync("validate", "{task: tensors}")).Error, "trial.module", "tensors");
    }

    [Theory]
    [InlineData("{cats|dogs}/*")]
    [InlineData("'{cats|dogs}/*'")]
    public async Task A_pattern_on_the_command_line_needs_no_quotes_of_YAML_and_names_the_task(string pattern)
    {
        var photos = Photos.Write(At("photos"));
        Photos.Write(Path.Combine(photos, "targets"));
        var file = await Resolve(photos, $"dataset.input={pattern}", "dataset.target=targets/{cats|dogs}/*");
        Assert.Empty(file.Errors);
        Assert.Equal(("paired", "{cats|dogs}/*"), (file.Spec.Trial.Task, file.Spec.Trial.Dataset.Input));
    }

    [Fact]
    public async Task Pairs_of_two_sizes_are_refused()
    {
        foreach (var (folder, side) in new[] { ("pairs/A", 11), ("pairs/B", 33) })
        {
            Directory.CreateDirectory(At(folder));
            var png = ResultFile.EncodePng(new Pixels(side, side, 1, new byte[side * side]));
            File.WriteAllBytes(At($"{folder}/0.png"), png);
        }

        Assert.Mentions(
            (await Divco.RunAsync("validate", At("pairs"), "--set", "task=paired")).Error,
            "1 to 3",
            "your own loop"
        );
    }

    [Theory]
    [InlineData(true, "init", "photos")]
    [InlineData(true, "devices", "--here")]
    [InlineData(true, "submit", ".")]
    [InlineData(false, "submit", "sweep.yaml")]
    [InlineData(false, "devices")]
    [InlineData(false, "get", "run")]
    [InlineData(false, "run", "--help")]
    public void Each_command_declares_whether_it_computes(bool computes, params string[] words)
    {
        var root = CommandTree.Build(new Invocation(Terminal));
        Assert.All(root.Subcommands, command => Assert.IsAssignableFrom<Subcommand>(command));
        Assert.Equal(computes, Subcommand.WillCompute(CommandTree.Parse(root, words)));
    }

    private string At(string name) => Path.Combine(_folder, name);

    private string Write(string spec)
    {
        File.WriteAllText(
            At("sweep.yaml"),
            $"apiVersion: divco/v1\nkind: Sweep\nmetadata: {{name: s}}\nspec: {{{spec}}}\n"
        );
        return At("sweep.yaml");
    }

    private Task<SweepSource> Open(string source, params string[] changes)
    {
        string[] words = ["run", source, .. changes.SelectMany(change => new[] { "--set", change })];
        return SweepSource.OpenAsync(
            CommandTree.Parse(CommandTree.Build(new Invocation(Terminal)), words),
            Terminal,
            Cancel
        );
    }

    private async Task<SweepFile> Resolve(string source, params string[] changes) =>
        (await Open(source, changes)).Resolve();

    private async Task<SweepCall> Observe(string source, params string[] changes)
    {
        var file = await Resolve(source, changes);
        Assert.Empty(file.Errors);
        return CallObserver.Observe(file);
    }
}
