using System.CommandLine;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Evaluation;
using DivCo.Training.Rules;

namespace DivCo.Cli.Commands;

/// <summary><c>divco init</c>: writes a first sweep file for a folder of images.</summary>
internal static class InitCommand
{
    public static readonly Argument<string> Folder = new("folder")
    {
        Description = "Folder with your images, or a pack",
    };

    public static readonly Option<string?> File = new("--file")
    {
        Description = "Sweep file to write (default: the folder's name with .yaml, in the current folder)",
        HelpName = "file",
    };

    public static readonly Option<string?> Crop = new Option<string?>("--crop")
    {
        Description =
            "random: train on patches, to translate images at their full size; center or none: scale the middle part, or all (default: by the images' sizes)",
    }.AcceptOnlyFromAmong("center", "none", "random");

    public static readonly Option<double?> Hours = Arguments.Number(
        "--hours",
        "Time to train on one device of this machine; trains for 20 s to measure a step (default: about ten minutes)",
        "hours",
        0.001,
        TrainingSize.MaxHours
    );

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var folder = Path.TrimEndingDirectorySeparator(Path.GetFullPath(arguments.GetValue(Folder)!));
        if (!DatasetCatalog.Exists(folder))
        {
            throw new CommandException(
                ExitCode.NotFound,
                $"there is no folder {folder}{UserPath.ExplainMissing(folder)}; give the folder that holds your images, or a .pack file"
            );
        }

        var stem = Directory.Exists(folder) ? Path.GetFileName(folder) : Path.GetFileNameWithoutExtension(folder);
        var name = SweepId.NameFrom(stem) ?? "images";
        var file = Path.GetFullPath(arguments.GetValue(File) ?? $"{name}.yaml");
        if (System.IO.File.Exists(file))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{Display.FormatPath(file)} already exists; remove it, or choose another name with --file"
            );
        }

        var (guess, values, isPack) = await GuessAsync(folder, cancel);
        var task = DatasetKinds.TaskOf(guess.Kind);
        var crop = arguments.GetValue(Crop) ?? (values.All(part => part.HasOneSize) ? "none" : "center");
        var aspect = crop == "random" ? 1 : values[^1].Aspect;
        var (hours, hasGpus) = (arguments.GetValue(Hours), await LocalMachine.HasGpusAsync(terminal, cancel));
        var size = TrainingSize.Choose(task, guess.Images, values[^1].ShortestSide, aspect, hours ?? 1 / 6.0, hasGpus);
        var choices = ImageChoices.Propose(guess, values, isPack, crop, size.Image);
        var sweep = SweepFile.Parse(file, Write());
        if (sweep.Errors is [var error, ..])
        {
            throw new CommandException(
                ExitCode.Failed,
                $"can't create a valid sweep file for this folder: {error.ToString(file, "error")}"
            );
        }

        var (code, images) = await ImageCheck.RunAsync(sweep.Spec, terminal, cancel);
        if (code != ExitCode.Ok)
        {
            return code;
        }

        // GPUs differ too much in speed for an estimate.
        if (hours is not null || hasGpus)
        {
            terminal.WriteInfo(
                "measuring the time of a step: 20 s of training and a checkpoint, which takes minutes for large networks on a CPU"
            );
            var measured = await PlanCommand.MeasureAsync(
                SweepDefaults.Apply(sweep.Spec),
                seconds: 20,
                terminal,
                cancel
            );
            size = size with { StepSeconds = measured?.Cost.StepSeconds ?? size.StepSeconds };
        }

        await System.IO.File.WriteAllTextAsync(file, Write(), cancel);
        if (terminal.Json)
        {
            terminal.WriteJson(new JsonObject { ["file"] = file, ["images"] = images });
            return ExitCode.Ok;
        }

        var shown = Display.FormatPath(file);
        var time = Display.Format(size.Steps * TimeSpan.FromSeconds(size.StepSeconds));
        terminal.Out.WriteLine(
            $"""
            wrote {shown}: {Purpose(task)}
            {size.Steps} steps take about {time} on one device; --hours sets another time
              {Display.Program} validate {shown} --preview   shows the first training images
              {Display.Program} run {shown}                  trains on this machine
            """
        );
        return ExitCode.Ok;

        string Write() =>
            FirstSweep.Write(name, PathFrom(Path.GetDirectoryName(file)!, folder), guess, size, choices, hasGpus);
    }

    private static async Task<(FolderGuess Guess, IReadOnlyList<ValueSurvey> Values, bool IsPack)> GuessAsync(
        string folder,
        CancellationToken cancel
    )
    {
        try
        {
            var guess = await Task.Run(() => FolderGuess.Create(folder), cancel).WaitAsync(cancel);
            var (values, isPack) = await Task.Run(() => guess.Survey(folder), cancel).WaitAsync(cancel);
            return (guess, values, isPack);
        }
        catch (DatasetException e)
        {
            throw new CommandException(ExitCode.Usage, e.Message.Split('\n'));
        }
    }

    private static string Purpose(string task) =>
        task switch
        {
            Tasks.Paired => "learns to generate the target of each pair from its input",
            Tasks.Unpaired => "learns to translate images between the two folders",
            _ => "learns to generate new images of each class",
        };

    /// <summary>
    /// Returns the path of the image folder for the sweep file. The path is relative if the images are below the sweep file's folder.
    /// </summary>
    private static string PathFrom(string file, string folder)
    {
        var path = Path.GetRelativePath(file, folder);
        var isBelow = !path.StartsWith("..", StringComparison.Ordinal);

        // Don't use a relative path that also exists in DIVCO_DATA. Servers look there first, and would use the wrong images.
        var data = Environment.GetEnvironmentVariable("DIVCO_DATA");
        var isHidden = !string.IsNullOrEmpty(data) && DatasetCatalog.Exists(Path.Combine(data, path));
        return isBelow && !isHidden ? path : folder;
    }
}

/// <summary>Writes the sweep file of <c>divco init</c>.</summary>
internal static class FirstSweep
{
    // A name such as 'no' or 'true' needs quotes, because YAML wouldn't read it as text.
    private static readonly string[] _otherTypes = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

    /// <param name="hasGpus">True if this machine trains on GPUs, which need a different number of shards.</param>
    public static string Write(
        string name,
        string path,
        FolderGuess guess,
        TrainingSize size,
        ImageChoices choices,
        bool hasGpus
    )
    {
        var (task, heldBack) = (DatasetKinds.TaskOf(guess.Kind), guess.HeldBack);
        var trial = new TrialSpec { Task = task, BatchSize = size.Batch };
        var defaults = SweepDefaults.Apply(new SweepSpec { Trial = trial });
        var shards = SpeedAdvice.ShardsFor(defaults, hasGpus);
        var (tau, weight) = (defaults.Trial.Tau, defaults.Trial.LambdaContra);
        var dataset = string.Concat(from line in choices.Dataset select $"\n      {line.Field, -30} # {line.Comment}");
        var model = string.Join(", ", [.. choices.Model, $"width: {size.Width}"]);
        var newer = task == Tasks.Unpaired ? "" : "   # for newer networks, see divco.models in docs/networks.md";
        var evaluation = heldBack > 0 ? DescribeEvaluation(size, heldBack) : "";
        return $$"""
            # Written by divco init. 'divco explain' lists all fields, and 'divco explain trial.steps' explains one.
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: {{Quote(name)}}}
            spec:
              # parameters:                      # uncomment these four lines to try five settings of the DivCo loss
              #   lambda_contra: {distribution: log_uniform, min: {{weight * 0.3:G3}}, max: {{weight * 3:G3}}}
              #   tau: {distribution: log_uniform, min: {{tau * 0.3:G3}}, max: {{tau}}}
              # limits: {max_trials: 5}
              trial:
                task: {{task}}
                dataset:
                  name: image-folder
                  path: {{Quote(path)}}{{(guess.Subfolders ? "\n      subfolders: true" : "")}}{{dataset}}
                model: {{{model}}}{{newer}}
                optimizer: {lr: {{size.LearningRate}}, average: 0.999}
                batch_size: {{size.Batch}}
                shards: {data: {{shards}}}               # one trial can use up to this many devices
                objective: divco                 # for a plain GAN, write none and remove the next line
                negatives: 4                     # images from distant latents, which an image must differ from
                steps: {{size.Steps, -25}} # more steps give better images
                checkpoint: {every: {{size.CheckpointEvery}}}{{evaluation}}

            """;
    }

    /// <summary>Returns the line that evaluates the last checkpoint, with about one image for every ten conditions of the training.</summary>
    private static string DescribeEvaluation(TrainingSize size, int heldBack)
    {
        var samples = Math.Clamp((long)size.Steps * size.Batch / 1000 * 100, EvaluationSettings.MinSamples, 1000);
        return $"\n    evaluation: {{every: {size.Steps}, samples: {samples}}}   # compares generated images with {CountText.Format(heldBack, "test image")}";
    }

    /// <summary>Returns the lines for a table of labels, each with its comment.</summary>
    public static IEnumerable<(string Field, string Comment)> DescribeLabels(LabelSource? labels)
    {
        if (labels is not null)
        {
            yield return ($"labels: {Quote(labels.Table)}", "folders makes each subfolder a class instead");
        }

        if (labels?.ClassColumn is { } column)
        {
            yield return (
                $"class_column: {Quote(column)}",
                "a guess; for columns with numbers, write attributes: [...] instead"
            );
        }
    }

    private static string Quote(string path) =>
        path.All(letter => char.IsAsciiLetterOrDigit(letter) || letter is '/' or '.' or '_' or '-')
        && !double.TryParse(path, out _)
        && !_otherTypes.Contains(path.ToLowerInvariant())
            ? path
            : JsonSerializer.Serialize(path, _plain);

    private static readonly JsonSerializerOptions _plain = new()
    {
        Encoder = System.Text.Encodings.Web.JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
    };
}
