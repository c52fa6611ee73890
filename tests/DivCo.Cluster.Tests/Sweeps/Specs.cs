using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Complete specs and records for tests of a sweep's decisions.</summary>
internal static class Specs
{
    public static SweepSpec Random(int maxTrials = 6, int maxConcurrent = 2, int maxFailed = 2) =>
        ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Name = "plan",
                    Seed = 7,
                    Method = "random",
                    Goal =
                    {
                        new Metric { Name = "loss_g", Direction = "minimize" },
                    },
                    Parameters =
                    {
                        ["tau"] = new ParameterSpec { Values = { Value.ForNumber(0.1), Value.ForNumber(1) } },
                        ["lambda_contra"] = new ParameterSpec
                        {
                            Distribution = "log_uniform",
                            Min = 0.1,
                            Max = 10,
                        },
                    },
                    Limits = new Limits
                    {
                        MaxTrials = maxTrials,
                        MaxConcurrent = maxConcurrent,
                        MaxFailed = maxFailed,
                    },
                    Resources = new Resources { Workers = WorkerCount.Exactly(1) },
                    Trial = new TrialSpec
                    {
                        Task = "class_conditional",
                        Dataset = new DatasetSpec { Name = "modes" },
                        Steps = 100,
                        Checkpoint = new CheckpointSpec
                        {
                            Every = 10,
                            KeepLast = 2,
                            KeepBest = 1,
                        },
                    },
                }
            )
            .Complete;

    public static CheckpointEntry Checkpoint(int step, double lossG, uint epoch = 1) =>
        new(
            $"step-{step:000000}-e{epoch}",
            $"/results/step-{step:000000}-e{epoch}",
            "manifest",
            step,
            epoch,
            new Dictionary<string, double> { ["loss_g"] = lossG },
            "weights",
            "state",
            DateTimeOffset.UnixEpoch
        );

    /// <summary>Returns the values that a new trial of a sweep has after some checkpoints, each of which it reports alone.</summary>
    public static IReadOnlyList<StepValues> Follow(SweepSpec spec, TrialRecord trial, IEnumerable<CheckpointEntry> all)
    {
        var state = SweepPlan.Create(spec, DateTimeOffset.UnixEpoch);
        return all.Aggregate(trial, (known, entry) => TrialCurve.Add(state, known, [entry])).Values;
    }

    public static IReadOnlyList<StepValues> Follow(SweepSpec spec, params IEnumerable<CheckpointEntry> all) =>
        Follow(
            spec,
            new TrialRecord
            {
                Index = 0,
                Parameters = new(),
                Resolved = spec.Trial,
            },
            all
        );

    public static TrialReport Report(TrialPhase phase, int run = 1, params CheckpointEntry[] proposals) =>
        new(run, phase, "because", 1, proposals.LastOrDefault()?.Step ?? 0, [], [], proposals, 1);
}
