using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Results;

/// <summary>
/// Export of a sweep as an Optuna journal (one study, one line per trial), which Optuna's JournalStorage and dashboard can open.
/// The journal format isn't documented: operation codes and names are those that Optuna 4 reads.
/// </summary>
internal static class OptunaJournal
{
    private const int CreateStudy = 0,
        CreateTrial = 4;
    private const int Minimize = 1,
        Maximize = 2;
    private const int Running = 0,
        Complete = 1,
        Pruned = 2,
        Failed = 3,
        Waiting = 4;
    private const string Worker = "divco";

    /// <param name="histories">The exported reports of each trial, by trial index.</param>
    public static IEnumerable<string> WriteLines(Sweep sweep, IReadOnlyDictionary<int, TrialExport> histories)
    {
        var study = new Dictionary<string, object?>
        {
            ["op_code"] = CreateStudy,
            ["worker_id"] = Worker,
            ["study_name"] = sweep.Id,
            ["directions"] = (int[])[sweep.Spec.Goal[0].Direction == "minimize" ? Minimize : Maximize],
        };
        return sweep
            .Status.Trials.Select(trial => Row(trial, sweep.Spec, histories[TrialId.Parse(trial.Id).Index].Values))
            .Prepend(study)
            .Select(operation => JsonSerializer.Serialize(operation) + "\n");
    }

    private static Dictionary<string, object?> Row(Trial trial, SweepSpec spec, IReadOnlyDictionary<int, double> values)
    {
        // Optuna picks the best trial by its value, so a collapsed trial must not have a value.
        var isGood = trial is { HasValue: true, Collapse: null } && double.IsFinite(trial.Value);
        double? value = isGood ? trial.Value : null;
        var state = trial.State switch
        {
            State.Succeeded => value is null ? Failed : Complete,
            State.Stopped or State.CutShort => value is null ? Failed : Pruned,
            State.Failed => Failed,
            State.Queued or State.Interrupted => Waiting,
            State.Running or State.Stopping or State.Paused or State.Unspecified => Running,
            _ => Running, // a state of a newer server
        };
        var drawn = trial.Parameters.ToDictionary(
            parameter => ArgumentValue.ShortenPath(parameter.Key, trial.Parameters.Keys),
            parameter => Encode(parameter.Value, spec.Parameters.GetValueOrDefault(parameter.Key))
        );
        var operation = new Dictionary<string, object?>
        {
            ["op_code"] = CreateTrial,
            ["worker_id"] = Worker,
            ["study_id"] = 0,
            ["datetime_start"] = Time(trial.StartedAt ?? trial.EndedAt), // A trial that ended in the queue has no start time.
            ["state"] = state,
            ["value"] = state is Complete or Pruned ? value : null,
            ["values"] = null,
            ["distributions"] = drawn.ToDictionary(
                parameter => parameter.Key,
                parameter => parameter.Value.Distribution
            ),
            ["params"] = drawn.ToDictionary(parameter => parameter.Key, parameter => parameter.Value.Number),
            ["user_attrs"] = trial
                .Metrics.Where(metric => double.IsFinite(metric.Value))
                .ToDictionary(metric => metric.Key, metric => metric.Value),
            ["system_attrs"] = new Dictionary<string, object>(),
            ["intermediate_values"] = values.ToDictionary(point => $"{point.Key}", point => point.Value),
        };
        if (state is Complete or Pruned or Failed)
        {
            operation["datetime_complete"] = Time(trial.EndedAt)
                ?? Time(trial.StartedAt)
                ?? "1970-01-01T00:00:00.000000+00:00";
        }

        return operation;
    }

    /// <summary>
    /// Returns a parameter's distribution as a JSON string, and the number that Optuna stores for its value.
    /// For a categorical parameter, the number is the index of the choice.
    /// </summary>
    private static (string Distribution, double Number) Encode(Value value, ParameterSpec? space)
    {
        if (space is not null && space.Values.Count == 0 && ArgumentValue.ToNumber(value) is { } number)
        {
            var isInteger = space.Distribution.StartsWith("int", StringComparison.Ordinal);
            return (
                Json(
                    isInteger ? "IntDistribution" : "FloatDistribution",
                    new()
                    {
                        ["low"] = isInteger ? (long)space.Min : space.Min,
                        ["high"] = isInteger ? (long)space.Max : space.Max,
                        ["log"] = space.Distribution.Contains("log", StringComparison.Ordinal),
                        ["step"] = space switch
                        {
                            { HasStep: true } => space.Step,
                            _ when isInteger => 1,
                            _ => (double?)null,
                        },
                    }
                ),
                number
            );
        }

        List<Value> choices = space is null ? [value] : [.. space.Values];
        if (!choices.Contains(value))
        {
            choices.Add(value);
        }

        return (
            Json("CategoricalDistribution", new() { ["choices"] = choices.Select(TrialExport.ToObject).ToArray() }),
            choices.IndexOf(value)
        );
    }

    private static string Json(string name, Dictionary<string, object?> attributes) =>
        JsonSerializer.Serialize(new Dictionary<string, object> { ["name"] = name, ["attributes"] = attributes });

    private static string? Time(Timestamp? at) =>
        at
            ?.ToDateTimeOffset()
            .ToString("yyyy-MM-ddTHH:mm:ss.ffffffzzz", System.Globalization.CultureInfo.InvariantCulture);
}
