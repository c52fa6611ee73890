using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Settings;

namespace DivCo.Cli.Commands;

/// <summary><c>divco shapes</c>: shows the sizes of the tensors that a sweep's step gets. <c>divco.run</c> asks it before it packs a step.</summary>
internal static class ShapesCommand
{
    public static readonly Option<string[]> Missing = new("--missing")
    {
        Description = "Field of code that you will pack, such as step; can be repeated",
        HelpName = "field",
    };

    public static readonly Option<string?> Examples = new("--examples")
    {
        Description = "Write the first batch of one shard, as your own step gets it, to this safetensors file",
        HelpName = "file",
    };

    public static readonly Option<string?> ForRun = new("--for-run")
    {
        Description = "Before you pack, also check that divco run would get its devices and this results folder",
        HelpName = "folder",
    };

    /// <summary>Stands for code that isn't packed yet. The rules take it for the hash of a file on a server.</summary>
    private static readonly string _notPacked = new('0', 64);

    private static readonly string[] _sizes =
    [
        "task",
        "dataset.name",
        "model.image_size",
        "model.channels",
        "model.input_channels",
        "model.latent_dim",
    ];

    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var snapshot = new FolderSnapshot();
        var source = await SweepSource.ReadAsync(arguments, terminal, cancel);
        var draft = (arguments.GetValue(Missing) ?? []).Aggregate(source.Given, (given, field) =>
            given.Change(FieldChanges.Create(field, _notPacked))
        );
        var file = (source with { Given = draft }).Resolve();
        var hasStep = PythonStepFields.HasStep(file.Spec);
        if (hasStep)
        {
            // Only the packed step knows its goals.
            file = file with { Errors = [.. file.Errors.Where(error => !CodePacker.IsAboutGoal(error.Field))] };
        }

        // The command that trains the sweep prints the warnings.
        var spec = SweepDefaults.Apply(SpecInput.Read(file with { Warnings = [] }, terminal));
        if (arguments.GetValue(ForRun) is { } results && SlurmJob.Current is null)
        {
            var machine = await LocalMachine.ResolveDevicesAsync(
                arguments.GetValue(Arguments.OneDevice) ?? DeviceChoice.All,
                terminal,
                cancel,
                hasStep
            );
            RunCommand.CheckDevices(spec, machine.Count, $"--devices {machine}");
            ResultsFolder.ThrowIfUsed(results);
        }

        var first = CheckedTrials.Select(spec).First();
        if (PythonStepFields.HasPythonData(first))
        {
            terminal.WriteResult(
                new { step = CodePacker.DescribeTrials(spec) },
                "the rows come from the step's Python"
            );
            return;
        }

        var config = TrainingConfig.Parse(first, path => path);
        var model = config.Model;
        var labels = await Task.Run(() => CountLabels(config), cancel).WaitAsync(cancel);
        var size = model.ImageSize;
        var condition =
            config.Task == Tasks.ClassConditional
                ? $"{labels?.ToString() ?? "number of classes"}"
                : $"{model.InputChannels}, {size.Height}, {size.Width}";
        var rows = config.BatchSize / config.DataShards;
        string[] lines =
        [
            $"images      [rows, {model.Channels}, {size.Height}, {size.Width}]",
            $"conditions  [rows, {condition}]",
            $"latents     [rows, {model.LatentDim}]",
        ];
        IReadOnlyList<TensorField>? tensors = null;
        var isOnThisMachine = config.Dataset.Path is null || DatasetPaths.Exists(config.Dataset.Path);
        var examples = arguments.GetValue(Examples);
        if (examples is not null || (hasStep && isOnThisMachine))
        {
            tensors = await Task.Run(() => ReadTensors(config, rows, examples), cancel).WaitAsync(cancel);
            lines = [.. tensors.Select(tensor => Describe(tensor, rows))];
        }

        terminal.WriteResult(
            new
            {
                config.Task,
                image_size = new[] { size.Height, size.Width },
                model.Channels,
                model.InputChannels,
                model.LatentDim,
                labels,
                given = _sizes.Where(draft.IsGiven),
                step = hasStep ? CodePacker.DescribeTrials(spec) : null,
                tensors,
                rows,
            },
            [$"task        {config.Task}", .. lines]
        );
    }

    private static string Describe(TensorField tensor, int rows) =>
        $"{tensor.Name, -11} [{string.Join(", ", tensor.Shape.Prepend(rows))}] {(tensor.IsInteger ? "int64" : "float32")}";

    /// <summary>Returns the tensors that a step gets.</summary>
    /// <param name="path">File for the batch of shard 0 in step 0. Null to write none.</param>
    private static IReadOnlyList<TensorField> ReadTensors(TrainingConfig config, int rows, string? path)
    {
        try
        {
            var dataRoot = Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable);
            var source = BatchSource.For(DatasetCatalog.Open(config, Split.Train, dataRoot));
            if (path is null)
            {
                return source.Fields;
            }

            var records = source.Fields.Zip(source.ReadExamples(config), (field, values) =>
                new TensorRecord(field.Name, [rows, .. field.Shape], values)
            );
            AtomicFile.Write(path, file => Safetensors.Write(file, [.. records]));
            return source.Fields;
        }
        catch (Exception e) when (e is DatasetException or TrainingConfigException)
        {
            throw new CommandException(ExitCode.Usage, e.Message.Split('\n'));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new CommandException(ExitCode.Usage, $"--examples: cannot write {path}: {e.Message}");
        }
    }

    /// <summary>Returns the number of classes or attributes. Null if the conditions are images, or if only the servers have the folder.</summary>
    private static long? CountLabels(TrainingConfig config)
    {
        if (config.Task != Tasks.ClassConditional)
        {
            return null;
        }

        if (config.Dataset.Path is { } path && !DatasetPaths.Exists(path))
        {
            return null;
        }

        try
        {
            var dataRoot = Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable);
            return DatasetCatalog.CountLabels(config, dataRoot);
        }
        catch (DatasetException e)
        {
            throw new CommandException(ExitCode.Usage, e.Message.Split('\n'));
        }
    }
}
