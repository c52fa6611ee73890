using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Board;

/// <summary>
/// Data of a sweep's trials for the table and the charts. It has an array for each column, which takes half as many bytes as an object for each trial.
/// </summary>
internal sealed class TrialColumns
{
    /// <summary>A loop may log hundreds of values. The curves and the CSV file have all of them.</summary>
    private const int MostMetrics = 24;

    private static readonly string[] _states = [.. System.Enum.GetValues<State>().Select(States.Describe)];

    private readonly SweepSpec _spec;
    private readonly (string Name, string Path)[] _parameters;
    private readonly string[] _metrics;
    private readonly DateTimeOffset _now;

    /// <param name="metrics">Names of the metrics that get a column. The metric that the sweep optimises always has one.</param>
    public TrialColumns(Sweep sweep, IEnumerable<string> metrics, DateTimeOffset now)
    {
        _spec = sweep.Spec;
        _parameters = [.. DisplayText.Searched(sweep)];
        _metrics =
        [
            .. metrics
                .Where(name => name != _spec.Goal[0].Name)
                .Distinct()
                .Order(StringComparer.Ordinal)
                .Take(MostMetrics),
        ];
        _now = now;
    }

    public object Columns(IReadOnlyList<Trial> trials, ulong revision)
    {
        var rows = trials.OrderBy(DisplayText.Index).Select(Row).ToList();
        // The page needs the column 'rank', because only the cluster can rank the trials.
        string[] names =
        [
            "trial",
            "state",
            _spec.Goal[0].Name,
            .. _parameters.Select(setting => setting.Name),
            "step",
            "time",
            .. _metrics,
            "why",
            "rank",
        ];
        string[] paths =
        [
            "",
            "",
            _spec.Goal[0].Name,
            .. _parameters.Select(setting => setting.Path),
            "",
            "",
            .. _metrics,
        ];
        return new
        {
            revision,
            states = _states,
            higherIsBetter = _spec.Goal[0].Direction == "maximize",
            isDistance = DisplayText.IsRankedByDistance(_spec),
            hasAllMetrics = trials.All(trial =>
                trial.Metrics.Keys.Except(_metrics).All(name => name == _spec.Goal[0].Name)
            ),
            metrics = _metrics,
            names,
            hints = paths.Select(path => DisplayText.Hint(path, _spec)),
            parameters = _parameters.Select(setting => Axis(setting.Name, _spec.Parameters[setting.Path])),
            columns = names.Select((_, column) => rows.Select(row => row[column])),
        };
    }

    /// <summary>Returns whether a trial has reported a metric that has no column, although there is room for one.</summary>
    public bool Lacks(Trial trial) =>
        _metrics.Length < MostMetrics && trial.Metrics.Keys.Except(_metrics).Any(name => name != _spec.Goal[0].Name);

    public object?[] Row(Trial trial) =>
        [
            DisplayText.Index(trial),
            Array.IndexOf(_states, trial.State.Describe()),
            CompressedJson.Round(trial.HasValue ? trial.Value : null),
            .. _parameters.Select(setting =>
                Plain(trial.Parameters.GetValueOrDefault(setting.Path), IsWords(_spec.Parameters[setting.Path]))
            ),
            trial.Step,
            trial.StartedAt is { } start
                ? (int)((trial.EndedAt?.ToDateTimeOffset() ?? _now) - start.ToDateTimeOffset()).TotalSeconds
                : null,
            .. _metrics.Select(name =>
                (object?)CompressedJson.Round(trial.Metrics.TryGetValue(name, out var value) ? value : null)
            ),
            DisplayText.Note(trial) is { Length: > 0 } why ? why : null,
            trial.HasRank ? trial.Rank : null,
        ];

    /// <summary>Returns the chart axis of a searched setting: either a range of numbers, or a list of words.</summary>
    private static object Axis(string name, ParameterSpec parameter)
    {
        var numbers = ListNumbers(parameter);
        var (min, max) = numbers.Count > 0 ? (numbers.Min(), numbers.Max()) : (parameter.Min, parameter.Max);
        return new
        {
            name,
            words = IsWords(parameter) ? parameter.Values.Select(value => DisplayText.Setting(value)) : null,
            min,
            max,
            log = min > 0
                && (
                    parameter.Distribution.Contains("log", StringComparison.Ordinal)
                    || (numbers.Count > 0 && max / min >= 50)
                ),
        };
    }

    /// <summary>Returns whether to show a setting's values as words. That includes mixed lists such as [none, 0.1] and [2, 2.0].</summary>
    private static bool IsWords(ParameterSpec parameter) =>
        ListNumbers(parameter).Distinct().Count() < parameter.Values.Count;

    private static List<double> ListNumbers(ParameterSpec parameter) =>
        [.. parameter.Values.Select(ArgumentValue.ToNumber).OfType<double>()];

    private static object? Plain(Value? value, bool isWord) =>
        value?.KindCase switch
        {
            null or Value.KindOneofCase.None => null,
            _ when !isWord && ArgumentValue.ToNumber(value) is { } number => CompressedJson.Round(number),
            _ => DisplayText.Setting(value),
        };
}
