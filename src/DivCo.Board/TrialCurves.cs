using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Board;

/// <summary>Reads the curves of trials for the charts. The size of the result has a bound, however many steps and metrics a trial has.</summary>
internal static class TrialCurves
{
    /// <summary>The number of charts that a page shows at once. <c>curves.js</c> has the same number.</summary>
    private const int MostCharts = 12;

    private const int MostTrialsPerRequest = 16;

    /// <summary>Only the goal is ever shown with more digits.</summary>
    private const int PointDigits = 6;

    /// <summary>The groups in which the charts appear.</summary>
    private enum Group
    {
        Goal,
        BuiltInLoss,
        Validation,
        Training,
        Diagnostic,
    }

    /// <param name="trials">Trial ids, separated by commas.</param>
    public static async Task<IResult> Send(
        HttpContext call,
        Api cluster,
        string trials,
        [AsParameters] CurveChoice choice
    )
    {
        var ids = trials.Split(',').Where(id => TrialId.TryParse(id, out _)).Distinct().Take(MostTrialsPerRequest);
        List<object> curves = [];
        foreach (var ofSweep in ids.GroupBy(id => TrialId.Parse(id).Sweep))
        {
            var sweep = await cluster.GetSweepAsync(ofSweep.Key);
            var reading = ofSweep.Select(async id =>
                await Read(cluster, sweep, await cluster.GetTrialAsync(id), choice)
            );
            curves.AddRange(await Task.WhenAll(reading));
        }

        return ChartJson.Send(call, curves);
    }

    public static async Task<object> Read(Api cluster, Sweep sweep, Trial trial, CurveChoice choice)
    {
        var mostBuckets = 2 * Math.Clamp(1000 / Math.Max(1, choice.Among), 16, 128);
        var (curves, clock) = await Collect(cluster.ReadHistory(trial.Id), mostBuckets);
        var groups = curves.ToDictionary(curve => curve.Key, curve => FindGroup(curve.Key, curve.Value, sweep.Spec));
        var names = choice.Names is { Length: > 0 } asked
            ? asked.Distinct().Where(curves.ContainsKey)
            : groups.Keys.OrderBy(name => groups[name]).ThenBy(name => name, StringComparer.Ordinal);
        var goal = sweep.Spec.Goal[0].Name;
        double? reportedEpoch = trial.HasStepsPerEpoch ? trial.StepsPerEpoch : null;
        return new
        {
            trial = trial.Id,
            groups,
            distance = DisplayText.IsRankedByDistance(sweep.Spec) ? goal : null,
            bestStep = DisplayText.FindBestStep(trial),
            resultStep = DisplayText.FindValueStep(trial),
            worseSides = sweep
                .Spec.Goal.DistinctBy(metric => metric.Name)
                .ToDictionary(metric => metric.Name, DisplayText.FindWorseSide),
            stepsPerEpoch = EpochFields.CountStepsPerPass(SweepDefaults.Resolve(sweep.Spec, trial.Parameters))
                ?? reportedEpoch,
            seconds = Pack(clock.ListPoints()),
            curves = names.Take(MostCharts).ToDictionary(name => name, Describe),
        };

        object Describe(string name)
        {
            var curve = curves[name];
            return new
            {
                latest = ChartJson.Round(curve.Latest.Value),
                latestStep = curve.Latest.Step,
                value = name == goal && trial.HasValue ? ChartJson.Round(trial.Value) : null,
                points = Pack(curve.ListPoints(), name == goal ? ValueDigits.Most : PointDigits),
                gaps = curve.ListGaps(),
                means = curve.HasMeans ? Pack(curve.ListMeans()) : [],
                peaks = curve.HasMeans && choice.Among == 1 ? Pack(curve.ListPeaks()) : [],
            };
        }
    }

    /// <returns>The curve of each metric, and one with the seconds since the first report.</returns>
    internal static async Task<(Dictionary<string, Curve> Curves, Curve Clock)> Collect(
        IAsyncEnumerable<MetricsReport> reports,
        int mostBuckets
    )
    {
        Dictionary<string, Curve> curves = [];
        var clock = new Curve(mostBuckets);
        DateTimeOffset? start = null;
        await foreach (var report in reports)
        {
            if (report.At?.ToDateTimeOffset() is { } at)
            {
                start ??= at;
                clock.Add(new(report.Step, (at - start.Value).TotalSeconds));
            }

            Func<string, bool> isReported = report.Metrics.ContainsKey;
            foreach (var name in report.Metrics.Keys.Where(name => !MetricNames.IsSummary(name, isReported)))
            {
                if (!curves.TryGetValue(name, out var curve))
                {
                    curves[name] = curve = new(mostBuckets);
                }

                Add(curve, report, name);
            }
        }

        return (curves, clock);
    }

    private static void Add(Curve curve, MetricsReport report, string name)
    {
        var metrics = report.Metrics;
        var point = new Curve.Point(report.Step, metrics[name]);
        if (!metrics.TryGetValue(MetricNames.MeanPrefix + name, out var mean))
        {
            curve.Add(point);
            return;
        }

        var peakStep = (int)metrics.GetValueOrDefault(MetricNames.MaxStepPrefix + name, report.Step);
        curve.Add(point, mean, new(peakStep, metrics.GetValueOrDefault(MetricNames.MaxPrefix + name, point.Value)));
    }

    private static Group FindGroup(string name, Curve curve, SweepSpec spec)
    {
        var isOurs = TrainingWay.Of(spec).Defines(name);
        return name switch
        {
            _ when spec.Goal.Any(goal => goal.Name == name) => Group.Goal,
            _ when MetricNames.IsDiagnostic(name) || MetricNames.IsAuxiliary(name) => Group.Diagnostic,
            _ when isOurs && MetricNames.IsError(name) => Group.Diagnostic,
            _ when isOurs && MetricNames.IsLoss(name) => Group.BuiltInLoss,
            _ => curve.HasMeans ? Group.Training : Group.Validation,
        };
    }

    private static double[][] Pack(IEnumerable<Curve.Point> points, int digits = PointDigits) =>
        [.. points.Select(point => new[] { point.Step, ChartJson.Round(point.Value, digits) ?? 0 })];
}
