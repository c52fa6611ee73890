using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Pictures;
using DivCo.Training.Python;
using DivCo.Training.Sampling;
using DivCo.Training.Settings;
using static DivCo.Cli.Commands.GenerateCommand;

namespace DivCo.Cli.Commands;

/// <summary><c>divco generate</c> for a trial with its own step. The tensors that its method <c>sample</c> reads decide which options apply.</summary>
internal sealed class PythonStepGeneration(
    PythonStepSampler step,
    PythonStepInference inference,
    ParseResult arguments,
    Terminal terminal
)
{
    private const int UsualLabels = 10;

    private const string OtherInputs =
        "for other inputs, add them to its validation data, or call the module that trial.load() returns in Python";

    private readonly List<string> _leftOut = [];

    /// <summary>Null unless the rows have other sizes than in the training, and are translated as a whole.</summary>
    private TiledSampler? _tiled;

    private TrainingConfig Config => inference.Checkpoint.Config;

    private SampleProbe Probe => step.Probe;

    private bool ReadsLabel => Probe.Inputs.Any(IsLabel);

    /// <summary>Names of the values that must come from the data set or from --input.</summary>
    private List<string> Data => [.. Probe.Inputs.Where(input => !IsLabel(input))];

    private List<TensorField> Images =>
        [.. Probe.Batch.Where(tensor => Data.Contains(tensor.Name) && step.IsImage(tensor))];

    private bool ReadsBothDomains => Config.Task == Tasks.Unpaired && Data.Count == 2;

    private string TargetDomain => arguments.GetValue(From) == "B" ? "a" : "b";

    private string[] Conditions => arguments.GetValue(Condition) ?? [];

    public static void Run(PythonStepInference inference, ParseResult arguments, Terminal terminal)
    {
        inference.Use(ChooseExample(inference, arguments), measures: false, step =>
            new PythonStepGeneration(step, inference, arguments, terminal).Generate()
        );
    }

    /// <summary>Returns the row with which to probe the step. The checkpoint knows the form of images, so they need no data.</summary>
    private static DataRow ChooseExample(PythonStepInference inference, ParseResult arguments)
    {
        var checkpoint = inference.Checkpoint;
        if (checkpoint.Config.Task == Tasks.Paired)
        {
            // The settings only have the target's size. The input can have another.
            return DataRow.CreateBlank(inference.TrainingFields);
        }

        if (checkpoint.Config.Task != Tasks.Tensors)
        {
            return DataRow.CreateBlank(CreateLabels(checkpoint) ?? InputImages.CreatePlaceholder(checkpoint.Config));
        }

        return arguments.GetValue(Input) switch
        {
            null or [] => OpenRows(inference, arguments).Get(0),
            var paths when InputSounds.AreMeant(paths) => DataRow.CreateBlank(inference.TrainingFields),
            var paths => throw new CommandException(
                ExitCode.Usage,
                $"--input {string.Join(' ', paths)}: a module that has trained on a Dataset takes only WAV files; {OtherInputs}"
            ),
        };
    }

    private static DataRows OpenRows(PythonStepInference inference, ParseResult arguments) =>
        inference.OpenRows(arguments.IsGiven(Part) ? arguments.GetValue(Part) : null);

    /// <summary>Returns the number of files written.</summary>
    private long Generate()
    {
        if (!Probe.HasSample)
        {
            throw new CommandException(
                ExitCode.Usage,
                "the trial's code has no function sample; get its networks with trial.load() or divco export, or give divco.Loop sample= and train again"
            );
        }

        string[] errors = [.. FindErrors()];
        if (errors.Length > 0)
        {
            throw new CommandException(ExitCode.Usage, errors);
        }

        var rows = ChooseLabelledRows();
        var usual = Probe.IsRandom && !arguments.IsGiven(Input) ? UsualCount : 1;
        var draws = arguments.IsGiven(Count) ? arguments.GetValue(Count) : usual;
        var outputs = Probe.Outputs.Select(output => output.Name).Concat(Probe.Strings).ToList();
        if (arguments.IsGiven(Input) && ReadsBothDomains)
        {
            terminal.WriteNotice($"sample gets each image as both a and b; writing only its result {TargetDomain}");
            outputs = [TargetDomain];
        }

        var folder = OfflineCheckpoint.CreateOutputFolder(arguments, "generated");
        using var interrupted = inference.Abort.Register(() =>
            terminal.WriteNotice($"the samples so far are in {folder}")
        );
        var seed = arguments.GetValue(Seed) ?? Config.Seed;
        var writer = new PythonStepWriter(step, outputs, draws) { Tiled = _tiled };
        var files = writer.Write(rows, seed, folder, terminal.ShowProgress);
        if (writer.ClippedSounds > 0)
        {
            terminal.WriteNotice(
                $"warning: clipped {CountText.Format(writer.ClippedSounds, "audio file")} with values that aren't between -1 and 1; limit them in the module's sample"
            );
        }

        var grid = Path.Combine(folder, $"{ResultNames.Grid}.png");
        var omitted = _leftOut.Count > 0 ? $"; left out: {_leftOut.Count} of the files and folders" : "";
        terminal.WriteResult(
            new
            {
                checkpoint = inference.Checkpoint.Folder,
                step = inference.Checkpoint.Manifest.Step,
                folder,
                grid,
                files,
                leftOut = _leftOut,
            },
            $"{CountText.Format(files, "file")} in {folder}{omitted}; overview: {grid}"
        );
        return files;
    }

    private bool IsLabel(string name) => Config.Task == Tasks.ClassConditional && name == DataRow.Label;

    private IEnumerable<string> FindErrors()
    {
        const string NotRandom = "the module's sample draws no random numbers; remove the option";
        var hasInput = arguments.IsGiven(Input);
        var reads = $"the module's sample reads {string.Join(" and ", Probe.Inputs.DefaultIfEmpty("no data"))}";
        (Option[] Options, bool AreRefused, string Reason)[] rules =
        [
            (
                [Latent, Latents, Style, Truncation],
                true,
                "a module draws its own latents; remove the option, or load the networks into PyTorch (divco export)"
            ),
            ([Size, Tile, Overlap], Data.Count == 0, $"{reads}, so all samples have one size; remove the option"),
            ([Arguments.InputHalf], Config.Task == Tasks.Tensors, "is only for images; remove the option"),
            ([Seed], !Probe.IsRandom, NotRandom),
            (
                [Count],
                !Probe.IsRandom && arguments.GetValue(Count) > 1,
                $"{NotRandom}, and choose more examples with --condition"
            ),
            ([Input], Data.Count == 0, $"{reads}, so it needs no examples; remove the option"),
            (
                [Part, Arguments.Dataset],
                Data.Count == 0 && Config.Task != Tasks.Tensors,
                $"{reads}, so it needs no examples; remove the option"
            ),
            ([Condition], Probe.Inputs.Count == 0, $"{reads}; remove the option, and use --count"),
            ([Condition], hasInput && !ReadsLabel, "cannot be combined with --input; remove one of them"),
            ([From], !ReadsBothDomains, $"only for a sample that reads both a and b, but {reads}; remove the option"),
            (
                [Input],
                Data.Count > 0 && !TakesInput(),
                $"gives one image, but {reads}; name a data set with --dataset instead"
            ),
        ];
        return from rule in rules
            from option in rule.Options
            where rule.AreRefused && arguments.IsGiven(option)
            select $"{option.Name}: {rule.Reason}";
    }

    private bool TakesInput()
    {
        var translates = ReadsBothDomains && Probe.Outputs.Any(output => output.Name == TargetDomain);
        return Config.Task == Tasks.Tensors || (Images.Count == Data.Count && (Data.Count == 1 || translates));
    }

    private List<DataRow> ChooseLabelledRows()
    {
        var rows = ChooseRows();
        var addsLabels = Data.Count == 0 || arguments.IsGiven(Input) || Conditions.Length > 0;
        if (ReadsLabel && addsLabels)
        {
            return AddLabels(rows);
        }

        return rows ?? [new DataRow("sample", "")];
    }

    /// <summary>Returns null if the step reads nothing, or only a label.</summary>
    private List<DataRow>? ChooseRows()
    {
        if (Data.Count == 0)
        {
            return null;
        }

        if (arguments.GetValue(Input) is { Length: > 0 } paths)
        {
            return Config.Task == Tasks.Tensors ? ReadSounds(paths) : ReadImages(paths);
        }

        var data = OpenRows(inference, arguments);
        var indexes =
            Conditions.Length == 0 || ReadsLabel ? data.ChooseShown() : ResolveConditions(names: null, data.Count);
        return GetRows(data, [.. indexes]);
    }

    private List<DataRow> GetRows(DataRows data, List<int> indexes)
    {
        ChooseTiles(data.FindGrid(), data.Get(0));
        var rows = indexes.Select(index => _tiled is null ? data.Get(index) : data.GetWhole(index));
        return [.. rows.Zip(data.NameResults(indexes), (row, name) => row with { Name = name })];
    }

    /// <summary>Decides whether the step gets whole rows.</summary>
    /// <param name="grid">Null if all rows have the training's size.</param>
    private void ChooseTiles(RowGrid? grid, DataRow example)
    {
        if (ScalesInputs(arguments, Config))
        {
            return;
        }

        var options = ReadTileOptions(arguments);
        var tiled = TiledSampler.Create(step, grid, example, options);
        if (tiled?.FindErrors() is [_, ..] errors)
        {
            throw new CommandException(ExitCode.Usage, [.. errors]);
        }

        if (tiled?.Blocker is { } blocker)
        {
            terminal.WriteNotice($"warning: each input is cut or scaled to the training's size, because {blocker}");
            return;
        }

        if (tiled is null && options.Size.Count + options.Overlap.Count > 0)
        {
            terminal.WriteNotice(
                "using no tiles, because the inputs don't differ from the training's examples in size"
            );
        }

        _tiled = tiled;
        _tiled?.Tiled = LimitNotices(terminal);
    }

    private IEnumerable<int> ResolveConditions(IReadOnlyList<string>? names, int count) =>
        Conditions.SelectMany(word => ConditionNames.Resolve(word, names, count)).Distinct();

    /// <summary>Returns each row with each label of --condition.</summary>
    /// <param name="rows">Null if a label is all that the step reads.</param>
    private List<DataRow> AddLabels(List<DataRow>? rows)
    {
        var labels = CreateLabels(inference.Checkpoint)
            ?? throw new CommandException(
                ExitCode.Failed,
                $"{inference.Checkpoint.Folder} lacks the names of its classes"
            );
        var numbers = Conditions switch
        {
            [] => Enumerable.Range(0, Math.Min(labels.Conditions, UsualLabels)),
            _ => ResolveConditions(labels.ClassNames, labels.Classes),
        };
        return [.. numbers.SelectMany(label => NameRows(label).ConvertAll(row => row.WithLabel(labels, label)))];

        List<DataRow> NameRows(int label)
        {
            var name = ConditionNames.FileNameOf(label, labels.ClassNames[label]);
            return rows?.ConvertAll(row => row with { Name = $"{name}/{row.Name}" }) ?? [new DataRow(name, "")];
        }
    }

    private List<DataRow> ReadSounds(string[] paths)
    {
        var sound = Probe.Batch.FirstOrDefault(field => Data is [var only] && field.Name == only);
        if (sound is null || !Probe.SampleRates.TryGetValue(sound.Name, out var rate))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"--input {string.Join(' ', paths)}: WAV files need a sample that reads one audio clip of the module's sample_rate, but it reads {string.Join(" and ", Data)}; "
                    + OtherInputs
            );
        }

        var inputs = InputSounds.Find(paths, sound, rate, inference.Abort);
        _leftOut.AddRange(inputs.LeftOut);
        ReportLeftOut(_leftOut, usable: inputs.Rows.Count, terminal);
        var sized = Probe.Batch.Where(one => Probe.Sized.Contains(one.Name) && Probe.SampleRates.ContainsKey(one.Name));
        var grid = RowGrid.ForSounds([sound, .. sized]) ?? RowGrid.ForSounds([sound])!;
        ChooseTiles(grid, ChooseExample(inference, arguments));
        return [.. inputs.Rows.Select(row => _tiled is null ? grid.CutToCrop(row, sound.Name) : row)];
    }

    private List<DataRow> ReadImages(string[] paths)
    {
        var inputs = FindInputs(paths, arguments, inference.Checkpoint, inference.CreateRunner(), terminal);
        var width = (int)Images[0].Shape[2];
        var height = (int)Images[0].Shape[1];
        var others = inputs.Images.Count(image => image.Size is { } own && own != (width, height));
        var sized = Probe.Batch.Where(tensor => Probe.Sized.Contains(tensor.Name) && step.IsImage(tensor));
        ChooseTiles(others > 0 ? RowGrid.ForImages([.. Images, .. sized]) : null, ChooseExample(inference, arguments));
        var isScaled = _tiled is null;
        if (others > 0 && isScaled)
        {
            terminal.WriteNotice(DescribeScaling(others, new(height, width), Config));
        }

        List<DataRow> rows = [];
        foreach (var image in inputs.Images)
        {
            inference.Abort.ThrowIfCancellationRequested();
            try
            {
                rows.Add(InputImages.CreateRow(image, Images, Config, isScaled));
            }
            catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
            {
                _leftOut.Add($"{image.Path} {e.Message}");
            }
        }

        _leftOut.AddRange(inputs.LeftOut);
        ReportLeftOut(_leftOut, usable: rows.Count, terminal);
        return rows;
    }
}
