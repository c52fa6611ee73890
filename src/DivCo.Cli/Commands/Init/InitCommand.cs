using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary><c>divco init</c>: writes a first sweep file for a folder of images.</summary>
internal static class InitCommand
{
    public static readonly Argument<string> Folder = new("folder") { Description = "Folder with your images" };

    public static readonly Option<string?> File = new("--file")
    {
        Description = "Sweep file to write (default: the folder's name with .yaml, in the current folder)",
        HelpName = "file",
    };

    public static readonly Option<string?> TaskName = new Option<string?>("--task")
    {
        Description =
            "Learn from classes, from pairs, or from two domains without pairs (default: paired with --input, class_conditional with --images)",
    }.AcceptOnlyFromAmong(TaskKinds.ClassConditional, TaskKinds.Paired, TaskKinds.Unpaired);

    public static readonly Option<string?> Input = new("--input")
    {
        Description =
            "The inputs in the folder, such as '{train|val}/*_sat.jpg'; {train|val} names the training and the validation set",
        HelpName = "pattern",
    };

    public static readonly Option<string?> Target = new("--target")
    {
        Description =
            "The targets, such as '{train|val}/*_mask.png'; an input belongs to the target whose stars match the same text",
        HelpName = "pattern",
    };

    public static readonly Option<string?> Images = new("--images")
    {
        Description = "The images of classes, such as 'images/{class}_*.jpg'; with --input-half, the files with pairs",
        HelpName = "pattern",
    };

    public static readonly Option<string?> Crop = new Option<string?>("--crop")
    {
        Description =
            "random: train on patches, to translate images at their full size; center or none: scale the middle part, or all (default: by the images' sizes)",
    }.AcceptOnlyFromAmong("center", "none", "random");

    public static readonly Option<double?> Hours = Arguments.Number(
        "--hours",
        "Time to train on the devices of this machine; trains for 20 s to measure a step (default: about ten minutes)",
        "hours",
        0.001,
        TrainingSize.MaxHours
    );

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var snapshot = new FolderSnapshot();
        var folder = Path.TrimEndingDirectorySeparator(Path.GetFullPath(arguments.GetValue(Folder)!));
        if (!Directory.Exists(folder))
        {
            throw new CommandException(
                ExitCode.NotFound,
                $"there is no folder {folder}{UserPath.ExplainMissing(folder)}; give the folder that holds your images"
            );
        }

        var file = Path.GetFullPath(arguments.GetValue(File) ?? $"{ImageProposal.ChooseName(folder)}.yaml");
        if (System.IO.File.Exists(file))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{Display.FormatPath(file)} already exists; remove it, or choose another name with --file"
            );
        }

        var patterns = new ImagePatterns(
            arguments.GetValue(Images),
            arguments.GetValue(Input),
            arguments.GetValue(Target),
            arguments.GetValue(Arguments.InputHalf)
        );
        var options = new ProposalOptions(
            arguments.GetValue(TaskName),
            patterns,
            arguments.GetValue(Crop),
            arguments.GetValue(Hours)
        );
        var machine = await LocalMachine.ResolveDevicesAsync(DeviceChoice.All, terminal, cancel);
        var hasGpus = machine.Gpus.Count > 0;
        var proposal = await ImageProposal.CreateAsync(folder, hasGpus, options, cancel);
        if (proposal.Survey.IsSideBySide && patterns.InputHalf is null)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{folder} has no folders trainA and trainB; if each file holds a pair side by side, add --input-half left or --input-half right; otherwise, name the files with --input and --target"
            );
        }

        var task = DatasetKinds.TaskOf(proposal.Survey.Kind);

        proposal = proposal.SpreadOver(machine.Count);
        var path = PathFrom(Path.GetDirectoryName(file)!, folder);
        var sweep = SweepFile.Parse(file, proposal.Write(path));
        if (sweep.Errors is [var error, ..])
        {
            throw new CommandException(
                ExitCode.Failed,
                $"can't create a valid sweep file for this folder: {sweep.ToMessage(error, MessageKind.Error)}"
            );
        }

        // With the split of divco run, the report is about the images that will train, and that command finds their packs.
        sweep = sweep.WithSpec(OpenFields.FillNew(sweep.Spec, source: null));
        var preview = $"{Path.ChangeExtension(file, null)}-preview.png";
        var (code, images) = await DataCheck.RunAsync(sweep.Resolved, terminal, cancel, preview, withDetails: true);
        if (code != ExitCode.Ok)
        {
            return code;
        }

        // GPUs differ too much in speed for an estimate.
        if (options.Hours is not null || hasGpus)
        {
            proposal = await proposal.MeasureAsync(sweep.Resolved, results: null, terminal, cancel);
        }

        await System.IO.File.WriteAllTextAsync(file, proposal.Write(path), cancel);
        if (terminal.Json)
        {
            terminal.WriteJson(new JsonObject { ["file"] = file, ["data"] = images });
            return ExitCode.Ok;
        }

        var shown = Display.FormatPath(file);
        var size = proposal.Size;
        terminal.Out.WriteLine(
            $"""
            wrote {shown}: {Purpose(task)}
            {size.Steps} steps take about {DescribeTime(proposal)}, if nothing else runs
            model.image_size is {size.Image.Setting}; more time (--hours) or a GPU allows larger images
            check the preview, and then train on this machine:
              {Display.Program} run {Display.QuotePath(file)}
            """
        );
        return ExitCode.Ok;
    }

    private static string DescribeTime(ImageProposal proposal)
    {
        var time = proposal.Size.Steps * TimeSpan.FromSeconds(proposal.Size.StepSeconds);
        var alone = $"{FormatWithUnit(time * proposal.Speedup)} on one device";
        return proposal.Workers > 1 ? $"{FormatWithUnit(time)} on {proposal.Workers} devices, or {alone}" : alone;

        static string FormatWithUnit(TimeSpan span) =>
            $"{Display.Format(span)} {(span.TotalHours >= 1 ? "hours" : "minutes")}";
    }

    private static string Purpose(string task) =>
        task switch
        {
            TaskKinds.Paired => "learns to generate the target of each pair from its input",
            TaskKinds.Unpaired => "learns to translate images between the two domains",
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
        var isHidden = !string.IsNullOrEmpty(data) && ImageFolder.Exists(Path.Combine(data, path));
        return isBelow && !isHidden ? path : folder;
    }
}
