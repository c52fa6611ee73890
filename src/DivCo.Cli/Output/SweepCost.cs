using System.Globalization;
using DivCo.Protocol;
using DivCo.Protocol.Search;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Output;

/// <summary>Time of one training step on one device, with an explanation of where that number comes from.</summary>
internal sealed record TrialCost(double StepSeconds, string Explanation)
{
    /// <summary>Fields that affect the training, but hardly the time of a step.</summary>
    private static readonly string[] _free =
    [
        "seed",
        "steps",
        "tau",
        "radius",
        "lambda_",
        "optimizer.",
        "report_every",
        "checkpoint.",
        "feature_norm",
        "contrastive_reduction",
        "adversarial",
    ];

    /// <summary>Returns whether the training steps of two sweeps take about the same time.</summary>
    public static bool IsSimilar(SweepSpec one, SweepSpec other) =>
        ParameterPath
            .All.Where(path => !_free.Any(free => path.StartsWith(free, StringComparison.Ordinal)))
            .All(path =>
                !one.Parameters.ContainsKey(path)
                && !other.Parameters.ContainsKey(path)
                && Equals(ParameterPath.Get(one.Trial, path), ParameterPath.Get(other.Trial, path))
            );

    /// <summary>
    /// Returns the median step time of the trials that succeeded without a pause or reused steps. Null if the sweep has no such
    /// trials.
    /// </summary>
    public static TrialCost? FromTrials(Sweep sweep, IEnumerable<Trial> trials)
    {
        var seconds = trials
            .Where(trial =>
                trial is { State: State.Succeeded, StartedAt: not null, EndedAt: not null, Steps: > 0 }
                && trial is { Reused: null, Runs: <= 1 }
            )
            .Select(trial =>
                (trial.EndedAt.ToDateTimeOffset() - trial.StartedAt.ToDateTimeOffset()).TotalSeconds
                * sweep.Spec.Resources.Workers
                / trial.Steps
            )
            .Order()
            .ToList();
        return seconds.Count == 0
            ? null
            : new TrialCost(
                seconds[seconds.Count / 2],
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"a step takes {seconds[seconds.Count / 2]:G3} s on one device, measured over {Display.Count(seconds.Count, "trial")} of {sweep.Id}; evaluations are included"
                )
            );
    }
}

/// <summary>Estimated cost of a sweep.</summary>
/// <param name="MaxConcurrent">Number of trials that train at the same time.</param>
/// <param name="Devices">Number of devices that these trials use.</param>
/// <param name="Share">Share of all planned steps that will probably be trained, from 0 to 1. Early stopping saves the rest.</param>
/// <param name="Checkpoints">Number of checkpoints that are kept at the end.</param>
/// <param name="Explanations">Sentences that explain the estimate.</param>
internal sealed record SweepCost(
    int Trials,
    int MaxConcurrent,
    int Devices,
    double Share,
    TimeSpan Wall,
    TimeSpan DeviceTime,
    int Checkpoints,
    IReadOnlyList<string> Explanations
)
{
    /// <param name="spec">Spec with its defaults.</param>
    /// <param name="devices">Number of devices, at least as many as one trial needs.</param>
    public static SweepCost Estimate(SweepSpec spec, int devices, TrialCost cost)
    {
        var (trials, workers, steps) = (SweepEstimate.CountPlannedTrials(spec), spec.Resources.Workers, Steps(spec));
        var atOnce = Math.Min(Math.Min(devices / workers, spec.Limits.MaxConcurrent), trials);
        var (share, ground) = spec.EarlyTerminate is { } rule
            ? StoppingRules.Get(rule.Type).EstimateSteps((int)steps, Curves.Create(spec, []))
            : (1.0, "");
        var whole = steps * cost.StepSeconds / workers;

        // Without early stopping, trials train in rounds, and a round with few trials takes as long as a full one. With early stopping, a new
        // trial starts whenever another one stops.
        var wall = spec.EarlyTerminate is null
            ? Math.Ceiling((double)trials / atOnce) * whole
            : Math.Max(whole, trials * share * whole / atOnce);
        List<string> grounds = [cost.Explanation];
        if (ground.Length > 0)
        {
            grounds.Add(
                string.Create(CultureInfo.InvariantCulture, $"about {share:P0} of all steps will be trained ({ground})")
            );
        }

        if (spec.Limits.HasMaxHours && wall > spec.Limits.MaxHours * 3600)
        {
            grounds.Add(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"limits.max_hours ends the sweep after {spec.Limits.MaxHours} h, when about {spec.Limits.MaxHours * 3600 / wall:P0} is done; without this limit, the sweep would take {Display.Format(Time(wall))}"
                )
            );
            wall = spec.Limits.MaxHours * 3600;
        }

        var used = Math.Min(trials * share * steps * cost.StepSeconds, wall * atOnce * workers);
        return new SweepCost(
            trials,
            atOnce,
            atOnce * workers,
            share,
            Time(wall),
            Time(used),
            trials * (spec.Trial.Checkpoint.KeepLast + spec.Trial.Checkpoint.KeepBest),
            grounds
        );
    }

    private static TimeSpan Time(double seconds) =>
        TimeSpan.FromSeconds(Math.Min(seconds, TimeSpan.MaxValue.TotalSeconds / 2));

    /// <summary>Returns the number of steps of a trial. If the search chooses that number, returns its mean.</summary>
    private static double Steps(SweepSpec spec) =>
        !spec.Parameters.TryGetValue("steps", out var searched) ? spec.Trial.Steps
        : searched.Values.Count > 0 ? searched.Values.Average(value => value.NumberValue)
        : (searched.Min + searched.Max) / 2;
}
