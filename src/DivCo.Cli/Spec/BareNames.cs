using DivCo.Cli.Connection;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Spec;

/// <summary>A sweep's settings in which the bare name of a step's argument, such as <c>lr</c>, has become <c>arguments.lr</c>.</summary>
/// <param name="Settings">They have the layout of a sweep file.</param>
internal sealed record BareNames(YamlTree Settings)
{
    private const string Spec = "spec",
        Trial = "trial",
        Parameters = "parameters",
        BatchSize = "batch_size";

    /// <summary>The searched names that were replaced.</summary>
    public IReadOnlyList<string> Searched { get; private init; } = [];

    public IReadOnlyList<Violation> Errors { get; private init; } = [];

    public IReadOnlyList<Violation> Warnings { get; private init; } = [];

    /// <summary>Replaces the bare names of some arguments.</summary>
    public static BareNames Qualify(YamlTree settings, IReadOnlyCollection<string> arguments)
    {
        var result = new BareNames(settings);
        foreach (var (name, search) in settings.At(Spec, Parameters).ListEntries())
        {
            result = arguments.Contains(name.Split('.')[0]) ? result.QualifySearched(name, search) : result;
        }

        foreach (var (name, value) in settings.At(Spec, Trial).ListEntries())
        {
            result = arguments.Contains(name) ? result.QualifyFixed(name, value) : result;
        }

        return result;
    }

    /// <summary>Returns true if an error may vanish once the arguments of the sweep's step are known.</summary>
    public static bool MayExplain(Finding error) =>
        error.Field.Split('.', 2) is [Parameters or Trial, var path] && !PythonStepFields.HasMeaning(path);

    /// <summary>Returns the arguments that all steps of a sweep have. None before the steps are packed.</summary>
    /// <param name="packedSteps">The values that replace those that name code.</param>
    public static HashSet<string> ListArguments(YamlTree settings, IReadOnlyDictionary<string, string> packedSteps)
    {
        var searched = settings.At(Spec, Parameters, PythonStepFields.Path, "values") as YamlTree.Sequence;
        IEnumerable<YamlTree?>? steps = searched?.Items;
        steps ??= [settings.At(Spec, Trial, PythonStepFields.Path)];
        var lists = (
            from step in steps.OfType<YamlTree.Scalar>()
            let packed = packedSteps.GetValueOrDefault(step.Text, step.Text)
            select BundleStore.FindDescription(packed)?.Arguments ?? []
        ).ToList();
        return [.. lists.Take(1).SelectMany(names => names).Where(name => lists.TrueForAll(all => all.Contains(name)))];
    }

    private BareNames QualifySearched(string name, YamlTree search)
    {
        var isField = PythonStepFields.HasMeaning(name);
        var isPath = isField && name.Contains('.');
        if (search.IsNull() || isPath || (IsExplicit(name) && isField))
        {
            return this;
        }

        // With a DataLoader, batch_size can only mean the argument. The check of the step refuses it for other data.
        if (isField && name != BatchSize)
        {
            return this with { Errors = [.. Errors, PythonStepFields.DescribeAmbiguity(name)] };
        }

        var moved = Move(name, search, [Spec, Parameters, name], [Spec, Parameters, $"{ArgumentValue.Group}.{name}"]);
        return moved with { Searched = [.. Searched, name] };
    }

    /// <remarks>A fixed setting of divco stays one, because a stored sweep has all of those.</remarks>
    private BareNames QualifyFixed(string name, YamlTree value)
    {
        var isGroup = ParameterPath.All.Any(path => path.StartsWith($"{name}.", StringComparison.Ordinal));
        var isOfGroup = isGroup && (value is YamlTree.Mapping || value.IsNull());
        var isField = PythonStepFields.HasMeaning(name);
        if (isOfGroup || (IsExplicit(name) && isField))
        {
            return this;
        }

        if (!isField)
        {
            return Move(name, value, [Spec, Trial, name], [Spec, Trial, ArgumentValue.Group, name]);
        }

        var warning = new Violation(
            $"{Trial}.{name}",
            $"is a setting of divco, so the loop's argument {name} keeps its default; to set that too, use {ArgumentValue.Group}.{name}"
        );
        var isTyped = value.Place.Kind == PlaceKind.Argument && !value.IsNull() && name != PythonStepFields.Path;
        return isTyped ? this with { Warnings = [.. Warnings, warning] } : this;
    }

    private bool IsExplicit(string name) => ListExplicit(name).Any(keys => Settings.At(keys) is not null);

    private static string[][] ListExplicit(string name) =>
        [
            [Spec, Trial, ArgumentValue.Group, name],
            [Spec, Parameters, $"{ArgumentValue.Group}.{name}"],
        ];

    private BareNames Move(string name, YamlTree value, string[] from, string[] to)
    {
        // The command line replaces the values of a file. Within one of them, two values are a mistake.
        var settings = Settings.Without(from);
        foreach (var keys in ListExplicit(name))
        {
            if (settings.At(keys) is not { } other)
            {
                continue;
            }

            if (other.Place.Kind == value.Place.Kind)
            {
                var error = new Violation(
                    $"{from[1]}.{name}",
                    $"is another name for {ArgumentValue.Group}.{name}, which is set too; remove one of them"
                );
                return this with { Settings = settings, Errors = [.. Errors, error] };
            }

            if (value.Place.Kind == PlaceKind.File)
            {
                return this with { Settings = settings };
            }

            settings = settings.Without(keys);
        }

        return this with
        {
            Settings = settings.Merge(value.NestIn(to).MarkArguments()),
        };
    }
}
