using DivCo.Board.Pages;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Board;

/// <summary>
/// The page that compares trials of one or several sweeps. It shows the settings that differ, and the trials' metrics and pictures.
/// </summary>
internal static class Comparison
{
    private const int MostTrials = 8;

    /// <param name="trials">Comma-separated trial ids.</param>
    public static async Task<IResult> Page(HttpContext call, Api cluster, string trials = "")
    {
        var chosen = await Find(cluster, trials);
        return await Html.Page<ComparePage>(call, new { Trials = chosen, Settings = Differences(chosen) });
    }

    private static async Task<IReadOnlyList<ComparedTrial>> Find(Api cluster, string trials) =>
        await Task.WhenAll(
            Ids(trials)
                .Select(async id => new ComparedTrial(
                    await cluster.GetSweepAsync(TrialId.Parse(id).Sweep),
                    await cluster.GetTrialAsync(id),
                    await TrialEndpoints.Steps(cluster, id)
                ))
        );

    /// <summary>Returns the settings that differ between the trials. Each setting has a list with its value in every trial.</summary>
    internal static IReadOnlyList<(string Name, IReadOnlyList<string> Values)> Differences(
        IReadOnlyList<ComparedTrial> trials
    )
    {
        var settings = trials.Select(Settings).ToList();
        List<string> paths = [.. settings.SelectMany(one => one.Keys).Distinct().Order(StringComparer.Ordinal)];
        var names = ArgumentValue.NameSettings(paths, [.. trials.SelectMany(one => one.Trial.Parameters.Keys)]);
        return
        [
            .. from path in paths
            let values = settings.ConvertAll(one => one.GetValueOrDefault(path, "–"))
            where values.Distinct().Count() > 1
            select (names[path], (IReadOnlyList<string>)values),
        ];
    }

    /// <summary>Returns all settings of a trial by field path, such as <c>optimizer.lr</c>: its own parameters, and those of the whole sweep.</summary>
    private static Dictionary<string, string> Settings(ComparedTrial trial)
    {
        var shared = trial.Sweep.Spec.Trial;
        return ParameterPath
            .In(shared)
            .Union(trial.Trial.Parameters.Keys)
            .ToDictionary(
                path => path,
                path => Format(trial.Trial.Parameters.GetValueOrDefault(path) ?? ParameterPath.Get(shared, path))
            );
    }

    private static string Format(object? setting) =>
        setting switch
        {
            null or Value => DisplayText.Setting((Value?)setting),
            double number => DisplayText.Number(number),
            bool truth => truth ? "true" : "false",
            _ => $"{setting}",
        };

    private static IEnumerable<string> Ids(string trials) =>
        trials.Split(',').Where(id => TrialId.TryParse(id, out _)).Distinct().Take(MostTrials);
}
