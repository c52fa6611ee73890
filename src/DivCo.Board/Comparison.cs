using System.Text.Json;
using DivCo.Board.Pages;
using DivCo.Protocol;
using Google.Protobuf;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Board;

/// <summary>
/// The page that compares trials of one or several sweeps. It shows the settings that differ, and the trials' metrics and pictures.
/// </summary>
internal static class Comparison
{
    private const int MostTrials = 8,
        MaxReports = 400;

    /// <param name="trials">Comma-separated trial ids.</param>
    public static async Task<IResult> Page(HttpContext call, Api cluster, string trials = "")
    {
        var chosen = await Find(cluster, trials);
        return await Html.Page<ComparePage>(call, new { Trials = chosen, Settings = Differences(chosen) });
    }

    /// <summary>Returns the trials as CSV. All settings that differ count as parameters, even if no sweep searched them.</summary>
    public static async Task<IResult> Csv(Api cluster, string trials)
    {
        var chosen = await Find(cluster, trials);
        foreach (var (name, values) in Differences(chosen, isExact: true))
        {
            foreach (var (one, value) in chosen.Zip(values))
            {
                one.Trial.Parameters[name] = Value.ForString(value);
            }
        }

        return SweepEndpoints.SendCsv(chosen.Select(one => one.Trial), "compared-trials.csv");
    }

    public static async Task<IResult> History(HttpContext call, Api cluster, string trials)
    {
        var histories = await Task.WhenAll(
            Ids(trials)
                .Select(async id => new
                {
                    trial = id,
                    points = CompressedJson
                        .Downsample(await cluster.GetHistory(id), MaxReports)
                        .Select(report => new { step = report.Step, metrics = CompressedJson.Round(report.Metrics) }),
                })
        );
        return CompressedJson.Send(call, histories);
    }

    private static async Task<IReadOnlyList<ComparedTrial>> Find(Api cluster, string trials) =>
        await Task.WhenAll(
            Ids(trials)
                .Select(async id => new ComparedTrial(
                    await cluster.GetSweep(TrialId.Parse(id).Sweep),
                    await cluster.GetTrial(id),
                    [.. (await cluster.ListSamples(id)).Select(sample => sample.Name)]
                ))
        );

    /// <summary>Returns the settings that differ between the trials. Each setting has a list with its value in every trial.</summary>
    /// <param name="isExact">True for files: numbers have full precision, and missing values are empty. False for the page.</param>
    internal static IReadOnlyList<(string Name, IReadOnlyList<string> Values)> Differences(
        IReadOnlyList<ComparedTrial> trials,
        bool isExact = false
    )
    {
        var settings = trials.Select(trial => Settings(trial, isExact)).ToList();
        var missing = isExact ? "" : "–";
        return
        [
            .. settings
                .SelectMany(one => one.Keys)
                .Distinct()
                .Order(StringComparer.Ordinal)
                .Select(name =>
                    (name, (IReadOnlyList<string>)[.. settings.Select(one => one.GetValueOrDefault(name, missing))])
                )
                .Where(row => row.Item2.Distinct().Count() > 1),
        ];
    }

    /// <summary>Returns all settings of a trial by field path, such as <c>optimizer.lr</c>: its own parameters, and those of the whole sweep.</summary>
    private static Dictionary<string, string> Settings(ComparedTrial trial, bool isExact)
    {
        Dictionary<string, string> settings = [];
        using var spec = JsonDocument.Parse(
            new JsonFormatter(JsonFormatter.Settings.Default.WithPreserveProtoFieldNames(true)).Format(
                trial.Sweep.Spec.Trial
            )
        );
        Collect("", spec.RootElement);
        foreach (var (path, value) in trial.Trial.Parameters)
        {
            settings[path] = isExact ? DisplayText.Exact(value) : DisplayText.Setting(value);
        }

        return settings;

        void Collect(string path, JsonElement element)
        {
            if (element.ValueKind != JsonValueKind.Object)
            {
                var isRounded = element.ValueKind == JsonValueKind.Number && !isExact;
                settings[path] = isRounded ? DisplayText.Number(element.GetDouble()) : element.ToString();
                return;
            }

            foreach (var field in element.EnumerateObject())
            {
                Collect(path == "" ? field.Name : $"{path}.{field.Name}", field.Value);
            }
        }
    }

    private static IEnumerable<string> Ids(string trials) =>
        trials.Split(',').Where(id => TrialId.TryParse(id, out _)).Distinct().Take(MostTrials);
}
