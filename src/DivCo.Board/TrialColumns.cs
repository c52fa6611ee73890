using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Board;

/// <summary>
/// Data of a sweep's trials for the table and the charts. It has an array for each column, which takes half as many bytes as an object for each trial.
/// </summary>
internal static class TrialColumns
{
    /// <summary>A loop may log hundreds of values. The curves and the CSV file have all of them.</summary>
    private const int MostMetrics = 24;

    private static readonly string[] _states = [.. System.Enum.GetValues<State>().Select(States.Describe)];

    /// <param name="trials">All trials, or those that an open page must update.</param>
    public static object Create(Sweep sweep, IReadOnlyList<Trial> trials, ulong revision)
    {
        var spec = sweep.Spec;
        var goal = spec.Goal[0];

        // The speed of a single report says little. It has a curve.
        var metrics = trials
            .SelectMany(trial => trial.Metrics.Keys.Concat(trial.ResultMetrics.Keys))
            .Except([goal.Name, MetricNames.SamplesPerS])
            .Order(StringComparer.Ordinal)
            .ToList();
        return new
        {
            revision,
            states = _states,
            goal = new
            {
                name = goal.Name,
                title = DisplayText.Goal(spec),
                hint = DisplayText.Hint(goal.Name, spec),
                worseSide = DisplayText.FindWorseSide(goal),
                isDistance = DisplayText.IsRankedByDistance(spec),
            },
            hasMoreMetrics = metrics.Count > MostMetrics,
            fields = new
            {
                index = trials.Select(DisplayText.Index),
                state = trials.Select(trial => trial.State.Describe()),
                value = trials.Select(trial => ChartJson.Round(trial.HasValue ? trial.Value : null)),
                resultStep = trials.Select(DisplayText.FindValueStep),
                isPruned = trials.Select(trial => trial.HasPrunedStep),
                isRepeat = trials.Select(trial => trial.HasRepeats),
                rank = trials.Select(trial => trial.HasRank ? trial.Rank : (int?)null),
                step = trials.Select(trial => trial.Step),
                time = trials.Select(trial => (int?)DisplayText.FindRunTime(trial)?.TotalSeconds),
                endedAfter = trials.Select(trial => CountSeconds(DisplayText.FindStart(sweep), trial.EndedAt)),
                note = trials.Select(DisplayText.Note),
                failure = trials.Select(DisplayText.FindFailure),
                tags = trials.Select(DisplayText.ListTags),
            },
            settings = DisplayText.Searched(sweep).Select(setting => DescribeSetting(setting.Name, setting.Path)),
            metrics = metrics.Take(MostMetrics).Select(DescribeMetric),
        };

        object DescribeSetting(string name, string path)
        {
            var isWords = IsWords(spec.Parameters[path]);
            var values = trials.Select(trial => Plain(trial.Parameters.GetValueOrDefault(path), isWords));
            return new
            {
                name,
                hint = DisplayText.Hint(path, spec),
                axis = Axis(spec.Parameters[path]),
                spellings = isWords ? [] : ListSpellings(trials, path),
                values,
            };
        }

        object DescribeMetric(string name)
        {
            var values = trials.Select(trial => ChartJson.Round(trial.ResultMetric(name)));
            return new
            {
                name,
                hint = DisplayText.Hint(name, spec),
                values,
            };
        }
    }

    /// <summary>Returns pairs of a number and its text, for values that a number alone doesn't describe, such as Python's 30.0.</summary>
    private static IEnumerable<object?[]> ListSpellings(IEnumerable<Trial> trials, string path) =>
        from value in trials.Select(trial => trial.Parameters.GetValueOrDefault(path)).Distinct()
        where value is { HasNumberValue: false }
        select new[] { Plain(value, isWord: false), DisplayText.Setting(value) };

    private static double? CountSeconds(Timestamp? start, Timestamp? end) =>
        start is null || end is null ? null : Math.Round((end - start).ToTimeSpan().TotalSeconds, 2);

    /// <summary>Returns the chart axis of a searched setting: either a range of numbers, or a list of words.</summary>
    private static object Axis(ParameterSpec parameter)
    {
        var numbers = ListNumbers(parameter);
        var (min, max) = numbers.Count > 0 ? (numbers.Min(), numbers.Max()) : (parameter.Min, parameter.Max);
        return new
        {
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
            _ when !isWord && ArgumentValue.ToNumber(value) is { } number => ValueDigits.RoundSetting(number),
            _ => DisplayText.Setting(value),
        };
}
