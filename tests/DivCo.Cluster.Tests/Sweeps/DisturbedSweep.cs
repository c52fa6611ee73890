using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>A sweep with the product's decisions, random curves and random interruptions. Its trials report as workers do.</summary>
internal sealed class DisturbedSweep
{
    /// <summary>The steps between two regular measurements. The last step lies between two of them.</summary>
    public const int Every = 10;

    private const int Steps = 95;
    private const int Trials = 8;

    private readonly int _seed;
    private readonly bool _isDisturbed;
    private readonly Random _chance;
    private readonly Dictionary<int, SortedDictionary<int, double>> _measured = [];
    private readonly Dictionary<int, uint> _epochs = [];

    public DisturbedSweep(int seed, string? rule, bool isDisturbed)
    {
        _seed = seed;
        _isDisturbed = isDisturbed;
        _chance = new(seed);
        var spec = Specs.Random(maxTrials: isDisturbed ? Trials - 2 : Trials, maxConcurrent: 3);
        spec.Goal[0].Name = "image_distance";
        spec.Trial.Steps = Steps;
        spec.Limits.MaxHours = 1;
        spec.EarlyTerminate = rule is null
            ? null
            : new EarlyTerminate
            {
                Type = rule,
                MinSteps = 20,
                Eta = 2,
            };
        State = SweepPlan.Next(SweepPlan.Create(ResolvedSpec.Of(spec).Complete, DateTimeOffset.UnixEpoch));
    }

    public CoordinatorState State { get; private set; }

    /// <summary>Returns all values that a trial has reported, oldest first.</summary>
    public IEnumerable<(int Step, double Value)> ListMeasured(TrialRecord trial) =>
        _measured.GetValueOrDefault(trial.Index)?.Select(one => (one.Key, one.Value)) ?? [];

    /// <summary>Runs the sweep until all its trials have ended, and calls <paramref name="check"/> after each decision.</summary>
    public void Run(Action check)
    {
        for (var turn = 0; State.Phase != SweepPhase.Succeeded || !IsComplete(); turn++)
        {
            Assert.InRange(turn, 0, 2000);
            State = SweepPlan.Next(State.Phase.HasEnded() ? Continue() : Advance());
            check();
        }
    }

    private bool IsComplete() => State.Trials.Count == Trials && !TimeLimits.IsOver(State);

    private CoordinatorState Continue()
    {
        if (State.Phase == SweepPhase.Stopped && !TimeLimits.IsOver(State))
        {
            return SweepControl.Resume(State, index: null);
        }

        var limits = new Limits { MaxHours = TimeLimits.TotalRunTime(State).TotalHours + 1, MaxTrials = Trials };
        return SweepExtension.Extend(State, spec: null, moreTrials: 0, limits).State!;
    }

    private CoordinatorState Advance()
    {
        var live = State.Live().ToList();
        var trial = live[_chance.Next(live.Count)];
        return (_isDisturbed ? _chance.Next(25) : -1) switch
        {
            0 => SweepControl.Stop(State, index: null),
            1 => State with { DecidedAt = State.DecidedAt.AddHours(1) },
            2 or 3 => Kill(trial),
            4 or 5 when !trial.Stop => Train(trial, TrialPhase.Queued), // a trial with a higher priority takes its device
            _ => Train(trial, trial.Stop ? TrialPhase.Stopped : TrialPhase.Running),
        };
    }

    /// <summary>The next quorum starts from the last checkpoint, and reports all of them again.</summary>
    private CoordinatorState Kill(TrialRecord trial)
    {
        _epochs[trial.Index] = GetEpoch(trial) + 1;
        var report = Specs.Report(TrialPhase.Running, trial.Run, [.. trial.Checkpoints]);
        return Apply(trial, report with { Step = trial.Step });
    }

    /// <summary>Trains up to 25 steps. So a stop may arrive several measurements late.</summary>
    private CoordinatorState Train(TrialRecord trial, TrialPhase phase)
    {
        var end = Math.Min(Steps, trial.Step + _chance.Next(1, 26));
        var saved =
            from step in Enumerable.Range(trial.Step + 1, end - trial.Step)
            let isClosing = step == Steps || (step == end && trial.Halt == TrialHalt.Time)
            let isMeasured = isClosing || step % Every == 0
            where isMeasured || (step == end && phase != TrialPhase.Running)
            select Save(trial, step, isMeasured);
        var report = Specs.Report(end == Steps ? TrialPhase.Succeeded : phase, trial.Run, [.. saved]);
        return Apply(trial, report with { Step = end });
    }

    private CheckpointEntry Save(TrialRecord trial, int step, bool isMeasured)
    {
        // Values between the regular ones tend to be better, so that they would win if they competed.
        var value = new Random((_seed * 7919) + (trial.Index * 104_729) + (step * step)).NextDouble();
        value -= step % Every == 0 ? 0 : 0.3;
        var entry = Specs.Checkpoint(step, lossG: 1, GetEpoch(trial)) with { IsUnvalidated = true };
        if (!isMeasured)
        {
            return entry with { HasMetrics = false };
        }

        _measured.TryAdd(trial.Index, []);
        _measured[trial.Index][step] = value;
        return entry with { Metrics = new() { ["image_distance"] = value } };
    }

    private uint GetEpoch(TrialRecord trial) => _epochs.GetValueOrDefault(trial.Index, 1u);

    private CoordinatorState Apply(TrialRecord trial, TrialReport report) =>
        SweepPlan.ApplyReports(State, new Dictionary<int, TrialReport> { [trial.Index] = report });
}
