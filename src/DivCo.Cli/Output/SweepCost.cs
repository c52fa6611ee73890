using DivCo.Protocol.Search;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cli.Output;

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
        var trials = SweepEstimate.CountPlannedTrials(spec);
        var workers = WorkerCount.FindLeast(spec.Resources);
        var threads = WorkerCount.FindMostThreads(spec);
        var fitting = devices / threads;
        var steps = Steps(spec);
        var atOnce = Math.Min(Math.Min(fitting / workers, spec.Limits.MaxConcurrent), trials);
        if (WorkerCount.IsRange(spec.Resources))
        {
            var widest = WorkerCount.FindWidest(spec);
            var offered = Math.Min(fitting / atOnce, WorkerCount.FindMost(spec.Resources, widest));
            workers = Math.Max(workers, WorkerCount.RoundDown(offered, widest));
        }

        var (share, ground) = StoppingRules.ComparesTrials(spec)
            ? StoppingRules.Get(spec.EarlyTerminate.Type).EstimateSteps((int)steps, Curves.Create(spec, []))
            : (1.0, "");
        var whole = steps * cost.StepSeconds / workers;

        // Without early stopping, trials train in rounds, and a round with few trials takes as long as a full one. With early stopping, a new
        // trial starts whenever another one stops.
        var wall = !StoppingRules.ComparesTrials(spec)
            ? Math.Ceiling((double)trials / atOnce) * whole
            : Math.Max(whole, trials * share * whole / atOnce);
        List<string> grounds = [cost.Explanation];
        if (ground.Length > 0)
        {
            grounds.Add($"about {share:P0} of all steps will be trained ({ground})");
        }

        if (spec.Limits.HasMaxHours && wall > spec.Limits.MaxHours * 3600)
        {
            grounds.Add(
                $"limits.max_hours ends the sweep after {spec.Limits.MaxHours} h, when about {spec.Limits.MaxHours * 3600 / wall:P0} is done; without this limit, the sweep would take {Display.Format(Time(wall))}"
            );
            wall = spec.Limits.MaxHours * 3600;
        }

        var used = Math.Min(trials * share * steps * cost.StepSeconds, wall * atOnce * workers);
        return new SweepCost(
            trials,
            atOnce,
            atOnce * workers * threads,
            share,
            Time(wall),
            Time(used * threads),
            trials * (spec.Trial.Checkpoint.KeepLast + spec.Trial.Checkpoint.KeepBest),
            grounds
        );
    }

    private static TimeSpan Time(double seconds) =>
        TimeSpan.FromSeconds(Math.Min(seconds, TimeSpan.MaxValue.TotalSeconds / 2));

    /// <summary>Returns the number of steps of a trial. If the search chooses that number, returns its mean.</summary>
    private static double Steps(SweepSpec spec) =>
        spec.Parameters.GetValueOrDefault("steps") switch
        {
            null => spec.Trial.HasSteps ? spec.Trial.Steps : EpochFields.AverageSteps(spec),
            { Values.Count: > 0 } list => list.Values.Average(value => value.NumberValue),
            var range => (range.Min + range.Max) / 2,
        };
}
