using System.CommandLine;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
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

        var (guess, choices) = await GuessAsync(folder, arguments.GetValue(Crop), cancel);
        var task = DatasetKinds.TaskOf(guess.Kind);
        var text = FirstSweep.Write(
            name,
            PathFrom(Path.GetDirectoryName(file)!, folder),
            task,
            guess.Images,
            guess.HeldBack,
            guess.Subfolders,
            hasGpus: await LocalMachine.HasGpusAsync(terminal, cancel),
            choices
        );
        var sweep = SweepFile.Parse(file, text);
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

        await System.IO.File.WriteAllTextAsync(file, text, cancel);
        if (terminal.Json)
        {
            terminal.WriteJson(new JsonObject { ["file"] = file, ["images"] = images });
            return ExitCode.Ok;
        }

        var shown = Display.FormatPath(file);
        terminal.Out.WriteLine(
            $"""
            wrote {shown}: {Purpose(task)}
              {Display.Program} validate {shown} --preview   shows the first training images
              {Display.Program} run {shown}                  trains on this machine
            """
        );
        return ExitCode.Ok;
    }

    private static async Task<(FolderGuess Guess, ImageChoices Choices)> GuessAsync(
        string folder,
        string? crop,
        CancellationToken cancel
    )
    {
        try
        {
            var guess = await Task.Run(() => FolderGuess.Create(folder), cancel).WaitAsync(cancel);
            var (values, isPack) = await Task.Run(() => guess.Survey(folder), cancel).WaitAsync(cancel);
            var choices = ImageChoices.Propose(values, isPack, crop, guess.Kind != DatasetKind.LabelledImages);
            return (guess, choices with { Dataset = [.. FirstSweep.DescribeLabels(guess.Labels), .. choices.Dataset] });
        }
        catch (DatasetException e)
        {
            throw new CommandException(ExitCode.Usage, e.Message.Split('\n'));
        }
    }

    private static string Purpose(string task) =>
        task switch
        {
            Tasks.Paired => "learns to generate the second image of each pair from the first",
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

/// <summary>Writes the sweep file of <c>divco init</c>. Its trial is small enough for two CPU cores.</summary>
internal static class FirstSweep
{
    // A name such as 'no' or 'true' needs quotes, because YAML wouldn't read it as text.
    private static readonly string[] _otherTypes = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

    /// <param name="images">Number of training images. The batch can't be larger.</param>
    /// <param name="heldBack">Number of test images.</param>
    /// <param name="hasGpus">True if this machine trains on GPUs, which need a different number of shards.</param>
    /// <param name="choices">Null to leave these settings at their defaults.</param>
    public static string Write(
        string name,
        string path,
        string task,
        int images,
        int heldBack,
        bool subfolders,
        bool hasGpus = false,
        ImageChoices? choices = null
    )
    {
        // The usual batch size, and the number of images for each sample: 'paired' and 'unpaired' need two.
        var (usual, needed) = task switch
        {
            Tasks.Paired => (8, 2),
            Tasks.Unpaired => (4, 2),
            _ => (32, 1),
        };
        var batch = usual;
        while (batch > 1 && batch * needed > images)
        {
            batch /= 2;
        }

        var trial = new TrialSpec { Task = task, BatchSize = batch };
        var shards = SpeedAdvice.ShardsFor(SweepDefaults.Apply(new SweepSpec { Trial = trial }), hasGpus);
        var dataset = string.Concat(
            from line in choices?.Dataset ?? []
            select $"\n      {line.Field, -30} # {line.Comment}"
        );
        var model = string.Join(", ", [.. choices?.Model ?? [], "width: 16"]);
        var evaluation =
            heldBack > 0
                ? $"\n    # evaluation: {{}}                 # compares checkpoints with {CountText.Format(heldBack, "test image")}"
                : "";
        return $$"""
            # Written by divco init. 'divco explain' lists all fields, and 'divco explain trial.steps' explains one.
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: {{Quote(name)}}}
            spec:
              # parameters:                      # uncomment these three lines to try five weights of the DivCo loss
              #   lambda_contra: {distribution: log_uniform, min: 0.1, max: 10}
              # limits: {max_trials: 5}
              trial:
                task: {{task}}
                dataset:
                  name: image-folder
                  path: {{Quote(path)}}{{(subfolders ? "\n      subfolders: true" : "")}}{{dataset}}
                model: {{{model}}}   # with a GPU: a larger image_size, and width 64
                optimizer: {lr: 5e-4, average: 0.999}
                batch_size: {{batch}}
                shards: {data: {{shards}}}               # one trial can use up to this many devices
                objective: divco                 # for a plain GAN, write none and remove the next line
                negatives: 4                     # images from distant latents, which an image must differ from
                steps: 400                       # more steps give better images
                checkpoint: {every: 100}{{evaluation}}

            """;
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
