using System.Text.Json;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Python;

/// <summary>A child's description of the step that it has created.</summary>
/// <param name="Name">Name of the step's class.</param>
/// <param name="Updates">The updates, in the order in which they run.</param>
/// <param name="OwnOptimizers">The networks that get an optimizer from the step's method <c>create_optimizers</c>.</param>
/// <param name="Defaults">The step's own values by the paths of their fields, such as <c>weights.adv</c>. Each of its numbers has one.</param>
/// <param name="Rows">The step's own Dataset. Null if the server has the data.</param>
/// <param name="Versions">The versions of Python, PyTorch and the libraries that the step uses, by name.</param>
internal sealed record PythonStepDefinition(
    string Name,
    IReadOnlyList<UpdateDefinition> Updates,
    IReadOnlyList<string> OwnOptimizers,
    IReadOnlyDictionary<string, JsonElement> Defaults,
    RowsDefinition? Rows,
    IReadOnlyDictionary<string, string> Versions
)
{
    /// <summary>The longest sum that workers can exchange.</summary>
    private const long MaxLength = int.MaxValue - (1 << 20);

    /// <summary>The lowest and the highest value that the step expects in tensors of its data, by their names.</summary>
    public IReadOnlyDictionary<string, double[]> Ranges { get; init; } = new Dictionary<string, double[]>();

    /// <summary>Returns the versions as one line, which is short enough for a trial's record.</summary>
    public string DescribeVersions()
    {
        const int MaxLetters = 2000;
        var versions = Versions.Select(version => $"{version.Key} {version.Value}").Order(StringComparer.Ordinal);
        var line = string.Join(", ", versions).ReplaceLineEndings(" ");
        return line[..Math.Min(line.Length, MaxLetters)];
    }

    /// <summary>Names of the networks that are trained.</summary>
    public IEnumerable<string> ListNetworks() => Updates.SelectMany(update => update.Networks).Distinct();

    /// <summary>Returns the step of a network's first update.</summary>
    public int FindStart(string network) =>
        Updates.Where(update => update.Networks.Contains(network)).Min(update => update.Start);

    /// <summary>Returns the step of each network's first update.</summary>
    public Dictionary<string, int> ListStarts() => ListNetworks().ToDictionary(network => network, FindStart);

    /// <summary>Checks the step, its defaults and the trial's settings for it, except for the names of terms. Returns the settings.</summary>
    /// <exception cref="TrainingConfigException">Something doesn't fit. The message has a line for each error.</exception>
    public PythonStepSettings ReadSettings(TrainingConfig config)
    {
        var values = Defaults.ToDictionary(setting => setting.Key, setting => ToValue(setting.Value));
        var networks = new TrainedNetworks(ListStarts(), new TrialSpec()) { OwnOptimizers = OwnOptimizers };
        var defaultErrors =
            from setting in values
            let error = FindDefaultError(setting.Key, setting.Value, networks)
            where error is not null
            select $"its default for {Violation.Shorten(setting.Key)} can't be used: {error}";
        ThrowIfAny(FindErrors().Concat(defaultErrors).Select(error => $"trial.{PythonStepFields.Path}: {error}."));

        networks = networks with { Defaults = ParameterPath.With(new TrialSpec(), values) };
        var numberErrors =
            from given in ListGiven(config.Spec)
            let error = FindUnknownNumber(given.Path)
            where error is not null
            select $"trial.{given.Field}: {error}.";
        var optimizerErrors = networks.Check(config.Spec).Select(found => $"trial.{found.Path}: {found.Error}.");
        ThrowIfAny(numberErrors.Concat(optimizerErrors));
        return new PythonStepSettings(config.Spec, networks);
    }

    /// <summary>Checks that each weight that the trial sets belongs to a term.</summary>
    /// <param name="terms">The terms with a gradient in the first call of each update. The step's own weights name those that come later.</param>
    /// <inheritdoc cref="ReadSettings" path="/exception"/>
    public void CheckWeights(TrialSpec trial, IReadOnlyDictionary<string, IReadOnlyList<string>> terms)
    {
        const string Group = "weights.";
        var plain = terms.Values.SelectMany(names => names).Union(ListDefaults(Group)).ToList();
        var full = terms.SelectMany(update => update.Value.Select(term => $"{update.Key}_{term}"));
        var advice = plain.Count > 0 ? $"use one of {string.Join(", ", plain)}" : "remove it";
        ThrowIfAny(
            from given in ListGiven(trial)
            where given.Path.StartsWith(Group, StringComparison.Ordinal)
            let term = given.Path[Group.Length..]
            where !plain.Contains(term) && !full.Contains(term)
            select $"trial.{given.Field}: '{term}' is no term that an update returns for divco to backpropagate; {advice}. "
                + "If the term only appears in later steps, list it in the step's attribute weights."
        );
    }

    public static Value ToValue(JsonElement json) =>
        json.ValueKind == JsonValueKind.Number && json.TryGetDouble(out var number)
            ? Value.ForNumber(number)
            : Value.ForString(json.ToString());

    /// <summary>Returns each field below weights, numbers and optimizers that a trial sets, with the path that it stands for.</summary>
    private static IEnumerable<(string Field, string Path)> ListGiven(TrialSpec trial) =>
        from field in ParameterPath.In(trial)
        where ParameterPath.Get(trial, field) is not null
        let path = PythonStepFields.Shorthands.GetValueOrDefault(field, field)
        where IsSetting(path)
        select (field, path);

    private static bool IsSetting(string path) => path.Split('.')[0] is "weights" or "numbers" or "optimizers";

    private static void ThrowIfAny(IEnumerable<string> errors)
    {
        if (errors.ToList() is [_, ..] lines)
        {
            throw new TrainingConfigException(string.Join('\n', lines));
        }
    }

    private IEnumerable<string> ListDefaults(string group) =>
        Defaults
            .Keys.Where(path => path.StartsWith(group, StringComparison.Ordinal))
            .Select(path => path[group.Length..]);

    private IEnumerable<string> FindErrors()
    {
        if (Updates.Count > PythonStepFields.MaxUpdates)
        {
            yield return $"it has {Updates.Count} updates; join some, so that at most {PythonStepFields.MaxUpdates} are left";
        }

        if (!Updates.Any(update => update is { Every: 1, Start: 0 }))
        {
            yield return "some steps would have no update; remove every= and start= from one of them";
        }

        foreach (
            var name in Updates
                .Select(update => update.Name)
                .Concat(ListNetworks())
                .Where(name => !PythonStepFields.IsName(name))
        )
        {
            yield return $"'{Violation.Shorten(name)}' can't name an update or a network; use 1 to {PythonStepFields.MaxNameLength} characters";
        }

        foreach (var update in Updates.Where(update => update.Length > MaxLength))
        {
            yield return $"{update.Name} trains {update.Length:N0} numbers with its buffers; divide it into updates of at most {MaxLength:N0}";
        }

        var isPossible = Updates.All(update => update is { Every: > 0, Start: >= 0, Weights: > 0, Length: > 0 });
        if (!isPossible || Rows is { Count: <= 0 } or { HeldOut: < 0 })
        {
            yield return "its description has impossible numbers";
        }
    }

    private static string? FindDefaultError(string path, Value value, TrainedNetworks networks)
    {
        if (!IsSetting(path) || ParameterPath.Find(path) is null)
        {
            return $"there is no such field; use {string.Join(", ", ParameterPath.All.Where(IsSetting))}";
        }

        var unusable = OptimizerFields.Contains(path) ? networks.FindUnusable(path) : null;
        return unusable ?? TrialRules.FindError(path, value);
    }

    /// <summary>Returns an error if a field sets a number that the step doesn't have. Otherwise null.</summary>
    private string? FindUnknownNumber(string path)
    {
        const string Group = "numbers.";
        var names = ListDefaults(Group).ToList();
        if (!path.StartsWith(Group, StringComparison.Ordinal) || names.Contains(path[Group.Length..]))
        {
            return null;
        }

        var advice = names.Count > 0 ? $"use one of {string.Join(", ", names)}" : "remove it";
        return $"'{Violation.Shorten(path[Group.Length..])}' is no number that the step creates with divco.number; {advice}";
    }
}

/// <param name="Networks">Names of the networks that the update trains.</param>
/// <param name="Every">The update runs in steps <paramref name="Start"/>, <c>Start + Every</c> and so on.</param>
/// <param name="Weights">Number of the tensors that it trains.</param>
/// <param name="Length">Number of elements in its sum.</param>
/// <param name="HasAfter">True if a method follows it, which may change any tensor.</param>
internal sealed record UpdateDefinition(
    string Name,
    IReadOnlyList<string> Networks,
    int Every,
    int Start,
    int Weights,
    long Length,
    bool HasAfter
)
{
    /// <param name="step">Number of completed steps.</param>
    public bool IsDue(int step) => step >= Start && (step - Start) % Every == 0;
}

/// <param name="Count">Number of training rows.</param>
/// <param name="HeldOut">Number of held-out rows.</param>
/// <param name="Fingerprint">A checksum of these numbers, the rows' weights and a few fixed rows.</param>
internal sealed record RowsDefinition(int Count, int HeldOut, bool IsWeighted, string Fingerprint);
