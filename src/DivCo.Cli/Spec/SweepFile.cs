using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Spec;

/// <summary>A sweep file, with what a command's checks have found out about it.</summary>
/// <param name="Resolved">Use it only if the file has no errors.</param>
internal sealed record SweepFile(
    string Path,
    ResolvedSpec Resolved,
    IReadOnlyList<Finding> Errors,
    IReadOnlyList<Finding> Warnings
)
{
    /// <summary>The spec as written, without defaults.</summary>
    public SweepSpec Spec => Resolved.Given;

    /// <summary>Line and column of each field. The keys are paths such as <c>trial.tau</c>.</summary>
    public IReadOnlyDictionary<string, Place> Places { get; init; } = new Dictionary<string, Place>();

    /// <summary>The fields of the trial whose values divco chose, by path, such as <c>optimizer.lr</c>.</summary>
    public IReadOnlyDictionary<string, string> Suggestions { get; init; } = new Dictionary<string, string>();

    /// <inheritdoc cref="CheckedSweep.StepSummary"/>
    public IReadOnlyList<string> StepSummary { get; init; } = [];

    /// <inheritdoc cref="CheckedSweep.Validates"/>
    public bool Validates { get; init; }

    /// <inheritdoc cref="CheckedSweep.Refusals"/>
    public IReadOnlyList<Violation> Refusals { get; init; } = [];

    /// <inheritdoc cref="CheckedSweep.Rules"/>
    public int Rules { get; init; } = PythonStepConfig.LatestRules;

    /// <inheritdoc cref="CheckedSweep.Observations"/>
    public StepObservations? Observations { get; init; }

    /// <inheritdoc cref="CheckedSweep.BareNames"/>
    public IReadOnlyList<string> BareNames { get; init; } = [];

    /// <summary>Reads and checks the file, and finds all errors at once. If the file isn't text, reports a single error, in line 1.</summary>
    /// <exception cref="ClientException">The file doesn't exist or can't be read.</exception>
    public static SweepFile Read(string path) => ReadDraft(path).Resolve();

    /// <summary>Reads the file without checking its fields.</summary>
    /// <inheritdoc cref="Read"/>
    public static SweepDraft ReadDraft(string path)
    {
        List<Finding> errors = [];
        return new(path, SweepFileReader.ReadTree(path, errors), errors);
    }

    /// <inheritdoc cref="SweepFileReader.Check"/>
    public static SweepFile Create(
        string path,
        YamlTree tree,
        IEnumerable<Finding> found,
        IReadOnlyDictionary<string, string> packedSteps,
        bool isStored
    )
    {
        var (resolved, errors, warnings, places) = SweepFileReader.Check(path, tree, found, packedSteps, isStored);
        return new(path, resolved, errors, warnings) { Places = places };
    }

    public static SweepFile Parse(string path, string text) => SweepDraft.Parse(path, text).Resolve();

    /// <summary>True if the images can be checked: the file has no errors, or only errors about its code or its weights.</summary>
    public bool HasUsableDataset =>
        Errors.All(error => UploadFields.Contains(error.Field))
        && Spec.Parameters.Where(search => UploadFields.Contains($"parameters.{search.Key}"))
            .SelectMany(search => search.Value.Values)
            .All(value => value.HasStringValue);

    /// <summary>Returns a copy with an error for each image folder that this machine doesn't have.</summary>
    /// <param name="advice">Advice to add to the messages, with a leading semicolon.</param>
    public SweepFile RequireFolders(string advice = "") =>
        With(
            DatasetPaths
                .FindMissing(Spec)
                .Select(missing => missing with { Description = missing.Description + advice }),
            []
        );

    /// <summary>Returns a copy with a changed spec, and with the defaults of that one. Doesn't check it.</summary>
    public SweepFile WithSpec(SweepSpec changed) => this with { Resolved = ResolvedSpec.Of(changed) };

    /// <summary>Returns a copy that also contains the errors and warnings of a later check.</summary>
    public SweepFile With(IEnumerable<Violation> errors, IEnumerable<Violation> warnings) =>
        this with
        {
            Errors = SweepFileReader.InOrder(Errors.Concat(errors.Select(Locate))),
            Warnings = [.. Warnings, .. warnings.Select(Locate)],
        };

    /// <summary>Returns what a half needs to check a file without errors.</summary>
    public CheckedSweep BeginCheck() =>
        new(Resolved)
        {
            Refusals = Refusals,
            Rules = Rules,
            StepSummary = StepSummary,
            Validates = Validates,
            Observations = Observations,
            BareNames = BareNames,
        };

    /// <summary>Returns a copy with the results of a check that has started with <see cref="BeginCheck"/>.</summary>
    public SweepFile With(CheckedSweep result) =>
        With(result.Errors, result.Warnings) with
        {
            Resolved = result.Resolved,
            Refusals = result.Refusals,
            StepSummary = result.StepSummary,
            Validates = result.Validates,
            Observations = result.Observations,
        };

    /// <inheritdoc cref="SweepFileReader.Locate"/>
    public Finding Locate(Violation violation) => SweepFileReader.Locate(violation, Places);

    /// <summary>Returns the message of a finding. It calls a hyperparameter <c>lr</c> if its user did.</summary>
    public Message ToMessage(Finding finding, MessageKind kind)
    {
        const string Prefix = $"parameters.{ArgumentValue.Group}.";
        var isBare = BareNames.Any(name => finding.Field.StartsWith(Prefix + name, StringComparison.Ordinal));
        var field = isBare ? $"parameters.{finding.Field[Prefix.Length..]}" : finding.Field;
        var message = new Message(kind, finding.Description) { Field = field.Length == 0 ? null : field };
        return finding.Place is { Kind: PlaceKind.File } place
            ? message with
            {
                File = Path,
                Line = place.Line,
                Column = place.Column,
            }
            : message;
    }
}
