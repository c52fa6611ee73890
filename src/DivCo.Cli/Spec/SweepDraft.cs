using System.Collections.Immutable;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Spec;

/// <summary>
/// The settings of a sweep in two layers, before they are checked: those that the user gave, and suggestions for the rest. Both layers have the
/// layout of a sweep file.
/// </summary>
/// <param name="Path">The sweep file. For settings from elsewhere, any name.</param>
/// <param name="Given">Null if the file isn't YAML.</param>
/// <param name="Errors">The errors in the file's YAML.</param>
internal sealed record SweepDraft(string Path, YamlTree? Given, IReadOnlyList<Finding> Errors)
{
    private const string Spec = "spec",
        Parameters = "parameters";

    /// <summary>Groups of suggestions that decide which other fields a trial can have.</summary>
    private static readonly string[][] _choices =
    [
        ["diversity_loss"],
        ["model.architecture"],
        ["diversity_loss", "model.architecture"],
    ];

    /// <summary>A draft without settings.</summary>
    public static SweepDraft Empty { get; } =
        new(
            "sweep",
            FieldChanges.ParseMapping(
                $"{{apiVersion: {SweepFileReader.ApiVersion}, kind: {SweepFileReader.Kind}, name: sweep, spec: {{}}}}"
            ),
            []
        );

    /// <summary>True for the spec.yaml in a sweep's folder. Only that file may have <see cref="SpecNotes"/>.</summary>
    public bool IsStored { get; init; }

    /// <summary>The way of the sweep's trials. It's known even if the settings have errors.</summary>
    public TrainingWay Way => IsGiven(PythonStepFields.Path) ? TrainingWay.Python : TrainingWay.BuiltIn;

    private YamlTree Suggested { get; init; } = FieldChanges.None;

    /// <summary>The name and the hash of each step or metric that was packed, by the text that names its file.</summary>
    private ImmutableDictionary<string, string> PackedSteps { get; init; } = [];

    public static SweepDraft Parse(string path, string text)
    {
        List<Finding> errors = [];
        return new(path, SweepFileReader.ParseTree(text, errors), errors);
    }

    /// <summary>Returns a copy that suggests the trial of another sweep file. Only built-in tasks get suggestions.</summary>
    public SweepDraft Suggest(string sweepFile)
    {
        var trial = Parse(Path, sweepFile).Given.At(TrialKeys(""))!;
        return this with { Suggested = trial.NestIn(TrialKeys("")).MoveTo(Place.Suggestion) };
    }

    /// <summary>Returns a copy with values of <see cref="OpenFields"/>. They replace suggestions, as the user's own would.</summary>
    public SweepDraft Fill(IReadOnlyDictionary<string, object> values) =>
        Given is null ? this : this with { Given = SweepFileReader.Fill(Given, values) };

    /// <summary>Returns a copy that names a step by its bundle. The field keeps its place in the file.</summary>
    public SweepDraft ReplaceStep(string step, string packed) =>
        this with
        {
            PackedSteps = PackedSteps.SetItem(step, packed),
        };

    /// <summary>Returns a copy with other values. A field that becomes searched loses its fixed value, and the other way round.</summary>
    /// <param name="changes">A result of <see cref="FieldChanges"/>. The value null removes any field but an argument.</param>
    public SweepDraft Change(YamlTree changes)
    {
        if (Given is not YamlTree.Mapping)
        {
            return this;
        }

        var given = Given;
        foreach (var (path, search) in changes.At(Spec, Parameters).ListEntries())
        {
            given = given.Without(Spec, Parameters, path);
            given = search.IsNull() ? given : given.Without(TrialKeys(path));
        }

        foreach (var (path, _) in changes.At(TrialKeys("")).ListValues())
        {
            given = given.Without(Spec, Parameters, path);
        }

        // Both set the length of the training.
        string[] lengths = [EpochFields.Path, "steps"];
        if (lengths.Any(path => changes.At(TrialKeys(path))?.IsNull() == false))
        {
            given = Remove(given, lengths);
        }

        // A new dictionary also replaces the fixed values for single keys of the old one.
        var replaced =
            from changed in changes.At(TrialKeys("")).ListValues()
            where changed.Value is YamlTree.Argument { Content: YamlTree.Mapping }
            from old in Given.At(TrialKeys("")).ListValues()
            where old.Path.StartsWith($"{changed.Path}.", StringComparison.Ordinal)
            select old.Path;
        return this with { Given = Remove(given, replaced).Merge(changes) };
    }

    /// <summary>Returns true if the user has fixed, searched or removed a field of the trial, such as <c>model.latent_dim</c>.</summary>
    public bool IsGiven(string path) =>
        Given.At(TrialKeys(path)) is not null || Given.At(Spec, Parameters, path)?.IsNull() == false;

    /// <summary>Combines the layers, and checks the result. Drops suggestions that don't fit, such as <c>negatives</c> with <c>diversity_loss: none</c>.</summary>
    public SweepFile Resolve()
    {
        if (Given is null)
        {
            return new(Path, ResolvedSpec.Of(new()), Errors, []);
        }

        var suggested = AdaptSuggestions();
        var file = Combine(suggested);

        // A given field may need another objective or other networks than those suggested, as tau needs the contrastive term.
        foreach (var choice in _choices.TakeWhile(_ => suggested is not null && file.Errors.Count > 0))
        {
            var other = Combine(Remove(suggested!, choice));
            file = CountChoiceErrors(other) < CountChoiceErrors(file) ? other : file;
        }

        return file;
    }

    /// <summary>Counts the errors that may change the objective or the networks. Shards and resources only divide the work, so theirs must not.</summary>
    private static int CountChoiceErrors(SweepFile file) =>
        file.Errors.Count(error =>
            error.Field.Split('.') is not (["trial" or Parameters, "shards", ..] or ["resources", ..])
        );

    private SweepFile Combine(YamlTree? suggested)
    {
        // A null removes a field. But in a file, a key without a value is a mistake.
        var bare = BareNames.Qualify(Given!, BareNames.ListArguments(Given!, PackedSteps));
        var merged = suggested.Merge(bare.Settings);
        var settings = merged.WithoutAll(value => value.IsNull() && value.Place.Kind != PlaceKind.File);
        var misspelledRemovals = SweepFileReader
            .FindUnknownKeys(merged)
            .Except(SweepFileReader.FindUnknownKeys(settings));
        List<Finding> errors = [.. Errors, .. misspelledRemovals];
        while (true)
        {
            var file = SweepFile.Create(Path, settings, errors, PackedSteps, IsStored);
            var suggestions = ListSuggestions(settings);
            var unfit = suggestions
                .Keys.Where(path => path != "task" && file.Errors.Any(error => error.Field == $"trial.{path}"))
                .ToList();
            if (unfit.Count == 0)
            {
                return file.With(bare.Errors, bare.Warnings) with
                {
                    Suggestions = suggestions,
                    BareNames = bare.Searched,
                };
            }

            settings = Remove(settings, unfit);
        }
    }

    private static YamlTree Remove(YamlTree settings, IEnumerable<string> paths) =>
        paths.Aggregate(settings, (rest, path) => rest.Without(TrialKeys(path)));

    /// <summary>Returns the keys of a trial's field in a sweep file. For an empty path, those of the trial.</summary>
    private static string[] TrialKeys(string path) => [Spec, "trial", .. ParameterPath.Split(path)];

    private static Dictionary<string, string> ListSuggestions(YamlTree settings) =>
        settings
            .At(TrialKeys(""))
            .ListValues()
            .Where(field => field.Value.Place.Kind == PlaceKind.Suggestion)
            .ToDictionary(field => field.Path, field => field.Value.Format());

    /// <summary>Returns the suggestions that still make sense with the given fields. Null if there are none.</summary>
    private YamlTree? AdaptSuggestions()
    {
        var suggested = Given
            .At(Spec, Parameters)
            .ListEntries()
            .Aggregate(Suggested, (rest, parameter) => rest.Without(TrialKeys(parameter.Key)));

        if (IsGiven(EpochFields.Path))
        {
            suggested = suggested.Without(TrialKeys("steps"));
        }

        // The suggested rates of single networks would come before the user's rate for all of them.
        if (IsGiven("optimizer.lr"))
        {
            suggested = suggested.Without(TrialKeys("optimizers"));
        }

        // Label maps and channels were guessed for the suggested task.
        if (
            Given.At(TrialKeys("task")) is { } task
            && task.Format() != suggested.At(TrialKeys("task"))?.Format()
            && suggested.At(TrialKeys("dataset.label_map")) is not null
        )
        {
            suggested = suggested.Without(TrialKeys("dataset.label_map")).Without(TrialKeys("model.channels"));
        }

        // The suggested shards divide the suggested batch.
        if (IsGiven("batch_size"))
        {
            suggested = suggested.Without(TrialKeys("shards"));
        }

        // The suggested load_size is the suggested image_size. With another image_size, it would crop the images.
        var loadSize = TrialKeys("dataset.load_size");
        if (IsGiven("model.image_size") && suggested.At(loadSize) is not null)
        {
            var size = Given.At(TrialKeys("model.image_size"))?.MoveTo(Place.Suggestion);
            suggested = size is null ? suggested.Without(loadSize) : suggested.Merge(size.NestIn(loadSize));
        }

        // All objectives compare the images of several latents.
        if (Given.At(TrialKeys("model.latent_dim")) is YamlTree.Scalar { Text: "0", Place.Kind: PlaceKind.Argument })
        {
            var none = new YamlTree.Scalar(Place.Suggestion, "none", IsUnquoted: true);
            suggested = IsGiven("diversity_loss")
                ? suggested
                : suggested.Merge(none.NestIn(TrialKeys("diversity_loss")));
        }

        return suggested.At(TrialKeys("")) is null ? null : suggested;
    }
}
