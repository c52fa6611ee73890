using DivCo.Board.Pages;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>
/// The page that compares trials of one or several sweeps. It shows the settings that differ, and the trials' metrics and pictures.
/// </summary>
internal static class Comparison
{
    private const int MostTrials = 8;

    /// <param name="trials">Comma-separated trial ids.</param>
    public static Task<IResult> Page(
        HttpContext call,
        Api cluster,
        [AsParameters] CurveChoice choice,
        string trials = ""
    )
    {
        var ids = ParseIds(trials);
        var curves = new CurveUpdates(cluster, choice);
        ShownTrial[] chosen = [];
        return Live.Serve<ComparePage>(
            call,
            async () =>
            {
                chosen = await Task.WhenAll(ids.Select(Read));
                return new { Trials = chosen, Settings = Differences(chosen) };
            },
            () => curves.Next(chosen.Select(one => (one.Sweep, one.Trial)))
        );

        async Task<ShownTrial> Read(TrialId id) =>
            new(
                await cluster.GetSweepAsync(id.Sweep),
                await cluster.GetTrialAsync($"{id}"),
                await cluster.ListPictureSteps($"{id}")
            );
    }

    /// <summary>Returns the settings that differ between the trials. Each setting has a list with its value in every trial.</summary>
    internal static IReadOnlyList<(string Name, IReadOnlyList<string> Values)> Differences(
        IReadOnlyList<ShownTrial> trials
    )
    {
        var settings = trials.Select(Settings).ToList();
        List<string> paths = [.. settings.SelectMany(one => one.Keys).Distinct().Order(StringComparer.Ordinal)];
        var names = ArgumentValue.NameSettings(paths, [.. trials.SelectMany(one => one.Trial.Parameters.Keys)]);
        return
        [
            .. from path in paths
            let values = settings.ConvertAll(one => one.GetValueOrDefault(path))
            where values.Distinct().Count() > 1
            select (names[path], (IReadOnlyList<string>)FormatApart(values)),
        ];
    }

    /// <summary>Returns all settings of a trial by field path, such as <c>optimizer.lr</c>: its own parameters, and those of the whole sweep.</summary>
    private static Dictionary<string, Value?> Settings(ShownTrial trial)
    {
        var shared = trial.Sweep.Spec.Trial;
        return ParameterPath
            .In(shared)
            .Union(trial.Trial.Parameters.Keys)
            .ToDictionary(
                path => path,
                path => ToValue(trial.Trial.Parameters.GetValueOrDefault(path) ?? ParameterPath.Get(shared, path))
            );
    }

    private static Value? ToValue(object? setting) =>
        setting switch
        {
            null or Value => (Value?)setting,
            double or int or long or uint or ulong => Value.ForNumber(Convert.ToDouble(setting)),
            bool truth => Value.ForBool(truth),
            _ => Value.ForString($"{setting}"),
        };

    /// <summary>Formats the values of a setting. If different ones would look alike, they're written out in full.</summary>
    private static List<string> FormatApart(List<Value?> values)
    {
        var texts = values.ConvertAll(DisplayText.Setting);
        return texts.Distinct().Count() == values.Distinct().Count()
            ? texts
            : values.ConvertAll(value => value is null ? DisplayText.Setting(null) : ArgumentValue.Format(value));
    }

    private static List<TrialId> ParseIds(string trials)
    {
        try
        {
            List<TrialId> ids =
            [
                .. trials.Split([',', ' '], StringSplitOptions.RemoveEmptyEntries).Select(TrialId.Parse).Distinct(),
            ];
            return ids.Count <= MostTrials
                ? ids
                : throw new FormatException($"expected at most {MostTrials} trials, found {ids.Count}");
        }
        catch (FormatException e)
        {
            throw new RpcException(new(StatusCode.InvalidArgument, $"trials: {e.Message}"));
        }
    }
}
