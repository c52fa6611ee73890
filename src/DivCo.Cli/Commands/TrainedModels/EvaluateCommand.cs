using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Rules;
using DivCo.Training.Torch;

namespace DivCo.Cli.Commands;

/// <summary><c>divco evaluate</c>: computes metrics that compare the images of a checkpoint or a folder with real images.</summary>
internal static class EvaluateCommand
{
    private const string Test = "test",
        Train = "train";

    public static readonly Option<int> Samples = Arguments.Count(
        "--samples",
        "Images to generate; for an own step, rows to measure, which are 256 without this option",
        EvaluationSettings.MaxSamples,
        EvaluationSettings.UsualSamples,
        EvaluationSettings.MinSamples
    );
    public static readonly Option<string?> Features = new("--features")
    {
        Description =
            "auto (default), which is ResNet18 for photos; a file from python -m divco.features, such as inception.safetensors; or your module, such as networks.py:Features",
        HelpName = "net",
    };
    public static readonly Option<string?> Perceptual = new("--perceptual")
    {
        Description =
            "auto (default); lpips.safetensors from python -m divco.features; or your module, such as networks.py:Features",
        HelpName = "net",
    };
    public static readonly Option<string[]> Metrics = new("--metrics")
    {
        Description = "Metrics to compute (default: all)",
        HelpName = "name",
        AllowMultipleArgumentsPerToken = true,
    };
    public static readonly Option<ulong?> Seed = Arguments.Seed(
        "Random seed; metrics are only comparable with the same one (default: 0; for an own step, the trial's)"
    );
    public static readonly Option<string?> Against = new("--against")
    {
        Description =
            "Real images to compare with: test (default) or train; or a folder, to compare it with a folder of images given instead of the checkpoint",
        HelpName = "images",
    };
    public static readonly Option<bool> Real = new("--real")
    {
        Description = "Evaluate real images of the dataset instead of generated ones, as a baseline",
    };

    /// <summary>The metrics that are computed together with the default metric.</summary>
    private static readonly string[] _distanceParts =
    [
        MetricNames.ImageDistance,
        MetricNames.ImageDistanceError,
        MetricNames.RealismGap,
        MetricNames.FitGap,
        MetricNames.CopiedShare,
    ];

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var against = arguments.GetValue(Against) ?? Test;
        var isReal = arguments.GetValue(Real);
        if (isReal && against != Test)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"--real compares training images with test images, so it can't have --against {against}; remove one of the two"
            );
        }

        var settings = new EvaluationSettings
        {
            Samples = arguments.GetValue(Samples),
            Metrics = arguments.GetValue(Metrics) is { Length: > 0 } some ? some : MetricNames.Evaluated,
            FeatureNetwork = await FindNetworkAsync(Features, arguments, cancel),
            PerceptualNetwork = await FindNetworkAsync(Perceptual, arguments, cancel),
            Against = against == Train ? Split.Train : Split.Test,
            Seed = arguments.GetValue(Seed) ?? 0,
        };
        if (against is not (Test or Train))
        {
            return await CompareAsync(settings, against, arguments, terminal, cancel);
        }

        var withDistance = !arguments.IsGiven(Metrics) || settings.Metrics.Any(_distanceParts.Contains);
        return await Inference.RunAsync(
            arguments,
            terminal,
            inference => Evaluate(inference, settings, isReal, withDistance, terminal),
            inference => EvaluateStep(inference, arguments, terminal),
            cancel
        );
    }

    /// <summary>Computes the metrics of a user's step. Without options, they are those of the training.</summary>
    private static void EvaluateStep(StepInference inference, ParseResult arguments, Terminal terminal)
    {
        const string Advice =
            "for metrics such as FID, write images with divco generate, then run divco evaluate FOLDER --against FOLDER";
        Option[] others = [Features, Perceptual, Metrics, Real];
        if (others.Where(arguments.IsGiven).Select(option => option.Name).ToList() is [_, ..] given)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{string.Join(", ", given)}: the trial's step has its own metrics; {Advice}"
            );
        }

        var checkpoint = inference.Checkpoint;
        var heldOut = inference.OpenRows(arguments.GetValue(Against));
        var evaluation = new StepEvaluation(inference.OpenRows(Train), heldOut);
        var rows = Math.Min(
            heldOut.Count,
            arguments.IsGiven(Samples) ? arguments.GetValue(Samples) : StepEvaluation.MeasuredRows
        );
        var judge = inference.Use(evaluation.Example, arguments.GetValue(Seed), measures: true, step =>
            evaluation.PrepareMetrics(step, rows)
        );
        var metrics = judge();
        if (metrics.Count == 0)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"the trial's step has no method measure, and no sample that is an image of the data; {Advice}"
            );
        }

        WarnOfCopies(metrics, terminal);

        // JSON has no NaN.
        var finite = metrics.ToDictionary(
            one => one.Key,
            one => double.IsFinite(one.Value) ? (double?)one.Value : null
        );
        terminal.WriteResult(
            new
            {
                step = checkpoint.Manifest.Step,
                rows,
                metrics = finite,
            },
            [$"step {checkpoint.Manifest.Step}, {CountText.Format(rows, "row")}", .. metrics.Select(FormatMetric)]
        );
    }

    private static void WarnOfCopies(IReadOnlyDictionary<string, double> metrics, Terminal terminal)
    {
        if (MetricNames.WarnOfCopies(metrics) is { } warning)
        {
            terminal.WriteRemark($"warning: the generator {warning}");
        }
    }

    private static string FormatMetric(KeyValuePair<string, double> metric) =>
        $"  {metric.Key, -24} {Terminal.FormatNumber(metric.Value)}";

    private static void Evaluate(
        Inference inference,
        EvaluationSettings settings,
        bool isReal,
        bool withDistance,
        Terminal terminal
    )
    {
        settings = settings with { Metrics = [.. settings.Metrics.Except(_distanceParts)] };
        var checkpoint = inference.Checkpoint;
        var sizes = inference.Checkpoint.Config.Model;
        var rows = sizes.CountRowsPerCall(Evaluator.Rows);
        var runner = inference.FitIntoMemory(
            (long)rows * sizes.ImageSize.Pixels,
            $"a batch of {CountText.Format(rows, "image")}"
        );
        terminal.WriteRemark("reading the images of the data set");
        var training = checkpoint.OpenDataset(Split.Train);
        var test = OpenConditions();
        using var evaluator = new Evaluator(settings, training, test, CacheFolder.Features, inference.Device, runner);
        foreach (var (metric, reason) in evaluator.LeftOut)
        {
            terminal.WriteRemark($"warning: {metric} is left out: it {reason}");
        }

        using var model = checkpoint.CreateModel(test, inference.Device);
        if (isReal && evaluator.CountRepeatedRealImages(model) is > 0 and var repeats)
        {
            terminal.WriteRemark(
                $"warning: {repeats} of the {settings.Samples} real images are repeats. This lowers recall and coverage, and recall can fall to 0. "
                    + "Use fewer --samples"
            );
        }

        var result = (settings.Metrics.Count, isReal) switch
        {
            (0, _) => new EvaluationResult(isReal ? null : model.Step, GanJudge.Samples, Sets: []),
            (_, true) => evaluator.EvaluateReal(model),
            _ => evaluator.Evaluate(model),
        };
        if (withDistance)
        {
            using var judge = new GanJudge(training, settings.Against == Split.Test ? test : null, runner.Abort);
            var judged = isReal ? judge.JudgeReal(settings.Seed) : judge.Judge(model, settings.Seed);
            result = result with { Sets = [.. result.Sets, judged] };
            WarnOfCopies(judged.Metrics, terminal);
        }

        var subject = isReal ? "real images" : $"step {result.Step}";
        Write(result, subject, settings.Against == Split.Train ? Train : Test, terminal);

        Dataset OpenConditions()
        {
            try
            {
                return checkpoint.OpenDataset(Split.Test);
            }
            catch (DatasetException e) when (e.IsWithoutTestImages && settings.Against == Split.Train)
            {
                terminal.WriteRemark("there are no test images, so the conditions are those of the training images");
                return training;
            }
            catch (DatasetException e) when (e.IsWithoutTestImages && !isReal)
            {
                throw new DatasetException(
                    $"{e.Message}\nto compare with the training images instead, add --against {Train}",
                    e
                );
            }
        }
    }

    /// <summary>Compares the folder that is given instead of a checkpoint with another one.</summary>
    private static async Task<ExitCode> CompareAsync(
        EvaluationSettings settings,
        string against,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var folder = arguments.GetValue(Arguments.Checkpoint)!;
        if (Array.Find([against, folder], path => !Directory.Exists(path)) is { } missing)
        {
            throw new CommandException(
                ExitCode.NotFound,
                $"--against {against}: there is no folder {missing}; compare a checkpoint with {Test} or {Train}, or a folder of images with another one"
            );
        }

        var (device, runner) = await Inference.OpenDeviceAsync(arguments, terminal, cancel);
        return await Computation.RunAsync(Compare, cancel);

        ExitCode Compare()
        {
            var images = new LooseImages(Path.GetFullPath(folder));
            var real = new LooseImages(Path.GetFullPath(against));
            if (real.ImageSize != images.ImageSize)
            {
                terminal.WriteRemark(
                    $"warning: the images of {against} are resized from {real.ImageSize} to {images.ImageSize} (height x width), the size of those in {folder}. "
                        + "Metrics are only comparable at one size; smaller images get better values"
                );
                real = new LooseImages(Path.GetFullPath(against), images.ImageSize);
            }

            // A thread has a batch of images, and up to three copies of it.
            var batch = 4L * Evaluator.Rows * images.ImageLength * sizeof(float);
            runner = runner with { Threads = (int)Math.Clamp(HostMemory.Bytes / 2 / batch, 1, runner.Threads) };
            var result = Evaluator.Compare(settings, images, real, CacheFolder.Features, device, runner);
            Write(result, $"{folder} at {images.ImageSize} (height x width)", against, terminal);
            return ExitCode.Ok;
        }
    }

    /// <summary>Returns the network that an option names, after packing the user's code. Null for the built-in features.</summary>
    private static async Task<ModuleFile?> FindNetworkAsync(
        Option<string?> option,
        ParseResult arguments,
        CancellationToken cancel
    )
    {
        if (arguments.GetValue(option) is not ({ } value and not UploadFields.BuiltIn))
        {
            return null;
        }

        if (value.EndsWith(UploadFields.WeightsEnding, StringComparison.Ordinal))
        {
            return File.Exists(value)
                ? ModuleFile.Parse(value, Path.GetFullPath)
                : throw new CommandException(ExitCode.NotFound, $"{option.Name}: there is no file {value}");
        }

        if (!value.Contains(':', StringComparison.Ordinal))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{option.Name} {value}: must be {UploadFields.BuiltIn}, a {UploadFields.WeightsEnding} file from python -m divco.features, or a module such as networks.py:Features"
            );
        }

        var answer = await StepPacker.PackAsync(option.Name, value, Environment.CurrentDirectory, new(), cancel);
        var packed = answer.Value ?? throw new CommandException(ExitCode.Usage, $"{option.Name}: {answer.Error}");
        return ModuleFile.Parse(packed, StepStore.LocateTrusted);
    }

    private static void Write(EvaluationResult result, string subject, string against, Terminal terminal)
    {
        List<string> lines = [$"{subject}, {CountText.Format(result.Images, "image")}, against {against}"];
        foreach (var set in result.Sets)
        {
            lines.Add($"{(set.Direction is null ? "" : $"{set.Direction}: ")}{set.Net}, against {set.Against}");
            lines.AddRange(set.Metrics.Select(FormatMetric));
        }

        var json = JsonNode.Parse(result.ToJson())!;
        json["against"] = against;
        terminal.WriteResult(json, string.Join('\n', lines));
    }
}
