using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Training.Settings;

/// <summary>
/// A suggestion to change a field so that a sweep trains faster on the given devices. It's never a default: these fields affect the
/// weights, which must not depend on the machine.
/// </summary>
/// <param name="Field">Path of the field, such as <c>trial.shards.data</c>.</param>
/// <param name="Value">A text or a whole number.</param>
/// <param name="Reason">The benefit and the cost, such as "trains faster, and gives different weights".</param>
public sealed record SpeedAdvice(string Field, object Value, string Reason)
{
    private const string Shards = "shards.data";

    // Time to start a shard, for example to launch kernels on a GPU. The unit is the time to compute one condition. A device computes its shards one
    // after another.
    private const double StartOnGpu = 48,
        StartOnCpu = 1;

    // Minimum speedup for a suggestion. A smaller speedup isn't worth different weights.
    private const double LeastGain = 1.1;

    /// <summary>Returns the changes that would train a sweep faster, the best one first.</summary>
    /// <param name="complete">Output of <see cref="SweepDefaults.Apply"/>.</param>
    /// <param name="devices">Number of devices that the sweep may use.</param>
    public static IReadOnlyList<SpeedAdvice> For(SweepSpec complete, bool onGpus, int devices = 1)
    {
        var advice = new List<SpeedAdvice>();
        var shards = TrainingWay.Of(complete).AdviseShards(complete, onGpus);

        // Fewer shards would take devices from a trial that may grow.
        var least = WorkerCount.IsOpen(complete.Resources) ? Math.Min(devices, complete.Trial.Shards?.Data ?? 1) : 1;
        if (shards is { } better && better != complete.Trial.Shards!.Data && better >= least)
        {
            advice.Add(
                new(
                    $"trial.{Shards}",
                    better,
                    $"trains faster than {complete.Trial.Shards.Data} on this machine's {(onGpus ? "GPUs" : "processor")}, and gives different weights"
                )
            );
        }

        return advice;
    }

    /// <summary>
    /// Returns the number of shards with which the sweep trains fastest. Returns the sweep's own number if the best one isn't at least 10% faster.
    /// Null if the search draws the number.
    /// </summary>
    /// <param name="complete">Output of <see cref="SweepDefaults.Apply"/>.</param>
    public static int? ShardsFor(SweepSpec complete, bool onGpus)
    {
        var space = new FieldValues(complete);
        var batches = space.Integers("batch_size").Where(batch => batch >= 1).ToList();
        if (batches.Count == 0 || complete.Parameters.ContainsKey(Shards) || complete.Trial.Shards is not { } shards)
        {
            return null;
        }

        var workers = WorkerCount.FindLeast(complete.Resources);
        var most = WorkerCount.FindAsked(complete.Resources);
        var start = onGpus ? StartOnGpu : StartOnCpu;
        var negatives = space.Integers("shards.negatives").Where(count => count >= 1).DefaultIfEmpty(1).Min();
        var best = Enumerable
            .Range(1, (int)Math.Min(batches.Min(), SweepLimits.MaxWorkers))
            .Where(count => count * negatives >= most && batches.TrueForAll(batch => batch % count == 0))
            .Append(shards.Data)
            .MinBy(Time);
        return Time(shards.Data) >= LeastGain * Time(best) ? best : shards.Data;

        // Estimates the time of a step on the worker with the most shards. The unit is the time to compute one condition.
        double Time(int count)
        {
            var all = count * negatives;
            var largest = (all + workers - 1) / workers;
            return largest * (((double)batches.Min() / all) + start);
        }
    }

    public override string ToString() => $"{Field}: {Value} {Reason}";
}
