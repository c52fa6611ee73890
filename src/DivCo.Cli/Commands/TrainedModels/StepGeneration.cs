using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Export;
using DivCo.Training.Rules;
using static DivCo.Cli.Commands.GenerateCommand;

namespace DivCo.Cli.Commands;

/// <summary><c>divco generate</c> for a trial with its own step. The tensors that its method <c>sample</c> reads decide which options apply.</summary>
internal sealed class StepGeneration(TrainedStep step, Inference inference, ParseResult arguments, Terminal terminal)
{
    private const int UsualLabels = 10;

    private readonly List<string> _leftOut = [];

    private TrainingConfig Config => inference.Checkpoint.Config;

    private bool ReadsLabel => step.Inputs.Any(IsLabel);

    /// <summary>The tensors that must come from the data set or from --input.</summary>
    private List<TensorField> Data => [.. step.Inputs.Where(input => !IsLabel(input))];

    private bool ReadsBothDomains => Config.Task == Tasks.Unpaired && Data.Count == 2;

    private string TargetDomain => arguments.GetValue(From) == "B" ? "a" : "b";

    private string[] Conditions => arguments.GetValue(Condition) ?? [];

    public static void Run(Inference inference, ParseResult arguments, Terminal terminal)
    {
        using var step = inference.OpenStep(arguments.GetValue(Seed));
        new StepGeneration(step, inference, arguments, terminal).Generate();
    }

    private void Generate()
    {
        string[] errors = [.. FindErrors()];
        if (errors.Length > 0)
        {
            throw new CommandException(ExitCode.Usage, errors);
        }

        var rows = ChooseRows();
        var usual = step.IsRandom && !arguments.IsGiven(Input) ? UsualCount : 1;
        var draws = arguments.IsGiven(Count) ? arguments.GetValue(Count) : usual;
        var outputs = step.Outputs;
        if (arguments.IsGiven(Input) && ReadsBothDomains)
        {
            terminal.WriteRemark($"sample gets each image as both a and b; writing only its result {TargetDomain}");
            outputs = [outputs.Single(output => output.Name == TargetDomain)];
        }

        var folder = OfflineCheckpoint.CreateOutputFolder(arguments, "generated");
        using var interrupted = inference.Runner.Abort.Register(() =>
            terminal.WriteRemark($"the samples so far are in {folder}")
        );
        var files = new StepWriter(step, outputs, draws).Write(rows, folder, inference.Runner);
        var grid = Path.Combine(folder, $"{ImageWriter.Grid}.png");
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
    }

    private bool IsLabel(TensorField field) => Config.Task == Tasks.ClassConditional && field.Name == StepRow.Label;

    private IEnumerable<string> FindErrors()
    {
        const string NotRandom = "the step's sample draws no random numbers; remove the option";
        var hasInput = arguments.IsGiven(Input);
        var reads =
            $"the step's sample reads {string.Join(" and ", step.Inputs.Select(one => one.Name).DefaultIfEmpty("no data"))}";
        (Option[] Options, bool AreRefused, string Reason)[] rules =
        [
            (
                [Latent, Latents, Style, Truncation],
                true,
                "a step draws its own latents; remove the option, or load the networks into PyTorch (divco export)"
            ),
            (
                [Size],
                true,
                "a step takes only the size that it was saved for; for other sizes, load the networks into PyTorch (divco export)"
            ),
            ([Seed], !step.IsRandom, NotRandom),
            (
                [Count],
                !step.IsRandom && arguments.GetValue(Count) > 1,
                $"{NotRandom}, and choose more rows with --condition"
            ),
            ([Input, Part, Arguments.Dataset], Data.Count == 0, $"{reads}, so it needs no rows; remove the option"),
            ([Condition], step.Inputs.Count == 0, $"{reads}; remove the option, and use --count"),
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
        var translates = ReadsBothDomains && step.Outputs.Any(output => output.Name == TargetDomain);
        return Config.Task == Tasks.Tensors || (Data.TrueForAll(step.IsImage) && (Data.Count == 1 || translates));
    }

    private List<StepRow> ChooseRows()
    {
        if (Data.Count == 0)
        {
            return ReadsLabel ? AddLabels(rows: null) : [new StepRow(0, "sample", "")];
        }

        if (arguments.GetValue(Input) is { Length: > 0 } paths)
        {
            var given = Config.Task == Tasks.Tensors ? ReadPack(paths) : ReadImages(paths);
            return ReadsLabel ? AddLabels(given) : given;
        }

        var data = new StepRows(
            inference.Checkpoint.OpenRows(arguments.IsGiven(Part) ? arguments.GetValue(Part) : null)
        );
        step.RequireInputs(data);
        if (Conditions.Length == 0)
        {
            return [.. data.ChooseShown().Select(data.Get)];
        }

        return ReadsLabel
            ? AddLabels([.. data.ChooseShown().Select(data.Get)])
            : [.. ResolveConditions(names: null, data.Count).Select(data.Get)];
    }

    private IEnumerable<int> ResolveConditions(IReadOnlyList<string>? names, int count) =>
        Conditions.SelectMany(word => ConditionNames.Resolve(word, names, count)).Distinct();

    /// <summary>Returns each row with each label of --condition.</summary>
    /// <param name="rows">Null if a label is all that the step reads.</param>
    private List<StepRow> AddLabels(List<StepRow>? rows)
    {
        var labels = CreateLabels(inference.Checkpoint, Conditions)
            ?? throw new CommandException(
                ExitCode.Failed,
                $"{inference.Checkpoint.Folder} lacks the names of its classes"
            );
        var numbers = Conditions switch
        {
            _ when labels.Vectors is not null => Enumerable.Range(0, labels.Conditions),
            [] => Enumerable.Range(0, Math.Min(labels.Conditions, UsualLabels)),
            _ => ResolveConditions(labels.ClassNames, labels.Classes),
        };
        return [.. numbers.SelectMany(label => NameRows(label).Select(row => row.WithLabel(labels, label)))];

        IEnumerable<StepRow> NameRows(int label)
        {
            // All attributes get the same random numbers, so that their samples can be compared.
            var number = labels.Vectors is null ? label : 0;
            var name = ConditionNames.FileNameOf(label, labels.NameOf(label));
            return rows?.Select(row => row with { Name = $"{name}/{row.Name}" }) ?? [new StepRow(number, name, "")];
        }
    }

    private List<StepRow> ReadPack(string[] paths)
    {
        if (paths is not [var path] || !File.Exists(path) || !DatasetCatalog.Exists(path))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"--input {string.Join(' ', paths)}: expected one file NAME.pack with the tensors {string.Join(", ", Data.Select(one => one.Name))}; write it with divco.write_pack"
            );
        }

        var config = Config with { Dataset = Config.Dataset with { Path = Path.GetFullPath(path) } };
        var rows = new StepRows(DatasetCatalog.Open(config, Split.Train, dataRoot: null));
        step.RequireInputs(rows);
        return [.. Enumerable.Range(0, rows.Count).Select(rows.Get)];
    }

    private List<StepRow> ReadImages(string[] paths)
    {
        var isSecond = arguments.GetValue(From) == "B" || Data is [{ Name: "b" or "target" }];
        var inputs = FindInputs(paths, side: isSecond == Config.Dataset.IsReversed ? 0 : 1, inference);
        var width = (int)Data[0].Shape[2];
        var height = (int)Data[0].Shape[1];
        if (inputs.Images.Count(image => image.Size is { } own && own != (width, height)) is > 0 and var others)
        {
            terminal.WriteRemark(
                $"{DescribeScaling(Config)} {CountText.Format(others, "image")} to {width} x {height}, as in training; the step takes no other size"
            );
        }

        List<StepRow> rows = [];
        foreach (var image in inputs.Images)
        {
            inference.Runner.Abort.ThrowIfCancellationRequested();
            try
            {
                rows.Add(StepRow.FromImage(image, Data, Config));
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
