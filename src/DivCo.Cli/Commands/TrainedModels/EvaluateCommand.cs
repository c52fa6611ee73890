using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco evaluate</c>: computes metrics that compare the images of a checkpoint or a folder with real images.</summary>
internal static class EvaluateCommand
{
    private const string Test = "test",
        Train = "train";

    public static readonly Option<int> Samples = Arguments.Count(
        "--samples",
        "Images to generate",
        EvaluationRequest.MaxSamples,
        EvaluationRequest.UsualSamples,
        EvaluationRequest.MinSamples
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
        "Random seed; metrics are only comparable with the same one (default: 0)"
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

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var against = arguments.GetValue(Against) ?? Test;
        var isReal = arguments.GetValue(Real);
        if (isReal && against != Test)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"--real compares training images with validation images, so it can't have --against {against}; remove one of the two"
            );
        }

        var request = new EvaluationRequest
        {
            Samples = arguments.GetValue(Samples),
            Metrics = arguments.GetValue(Metrics) is { Length: > 0 } some ? some : MetricNames.Evaluated,
            FeatureNetwork = await FindNetworkAsync(Features, arguments, cancel),
            PerceptualNetwork = await FindNetworkAsync(Perceptual, arguments, cancel),
            Against = against == Train ? Split.Train : Split.Test,
            Seed = arguments.GetValue(Seed) ?? 0,
            IsReal = isReal,
            HasChosenMetrics = arguments.IsGiven(Metrics),
        };
        if (against is not (Test or Train))
        {
            return await CompareAsync(request, against, arguments, terminal, cancel);
        }

        const string AdviceForLoops =
            "its metrics are those of its function validate, which trial.load().validate() calls again in Python. "
            + "Or save its images in a folder, and compare that with real ones: divco evaluate FOLDER --against REAL";
        return await Inference.RunAsync(arguments, terminal, Evaluate, AdviceForLoops, cancel);

        void Evaluate(TrainedGenerator generator) =>
            Write(new OfflineEvaluation(request, terminal.WriteNotice).Run(generator), against, terminal);
    }

    private static string FormatMetric(KeyValuePair<string, double> metric) =>
        $"  {metric.Key, -24} {Terminal.FormatNumber(metric.Value)}";

    /// <summary>Compares the folder that is given instead of a checkpoint with another one.</summary>
    private static async Task<ExitCode> CompareAsync(
        EvaluationRequest request,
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
        var evaluation = new OfflineEvaluation(request, terminal.WriteNotice);
        var report = await Computation.RunAsync(() => evaluation.Compare(folder, against, device, runner), cancel);
        Write(report, against, terminal);
        return ExitCode.Ok;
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

        var answer = await CodePacker.PackAsync(option.Name, value, Environment.CurrentDirectory, cancel);
        var packed = answer.Value ?? throw new CommandException(ExitCode.Usage, $"{option.Name}: {answer.Error}");
        return ModuleFile.Parse(packed, BundleStore.LocateTrusted);
    }

    private static void Write(EvaluationReport report, string against, Terminal terminal)
    {
        List<string> lines = [$"{report.Subject}, {CountText.Format(report.Images, "image")}, against {against}"];
        foreach (var (heading, metrics) in report.Sets)
        {
            lines.Add(heading);
            lines.AddRange(metrics.Select(FormatMetric));
        }

        var json = JsonNode.Parse(report.Json)!;
        json["against"] = against;
        terminal.WriteResult(json, string.Join('\n', lines));
    }
}
