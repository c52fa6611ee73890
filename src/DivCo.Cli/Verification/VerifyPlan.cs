using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Verification;

/// <summary>The plan of <c>divco verify</c>: which runs it needs, and what each of them trains.</summary>
internal static class VerifyPlan
{
    private static readonly int[] _usual = [1, 2, 3, 5];

    /// <summary>
    /// Returns the worker counts to compare by default: 1, 2, 3 and 5, except those that the spec doesn't allow, for example because it has fewer
    /// shards.
    /// </summary>
    public static int[] DefaultWorkerCounts(SweepSpec spec) =>
        [.. _usual.Where(count => FindViolations(spec, count).Count == 0)];

    /// <summary>Checks the options and returns the errors. Empty if all runs are possible.</summary>
    /// <param name="steps">Number of steps of each run, as returned by <see cref="Steps"/>.</param>
    public static IReadOnlyList<string> FindErrors(
        SweepSpec spec,
        IReadOnlyList<int> counts,
        bool kill,
        int processes,
        int steps
    )
    {
        var errors = counts
            .SelectMany(count =>
                FindViolations(spec, count)
                    .Select(violation => $"--workers {count}: {violation.Field}: {violation.Description}")
            )
            .ToList();
        if (kill && counts.Max() < 2)
        {
            errors.Add(
                $"--kill: needs a run with 2 workers or more, but --workers is {string.Join(',', counts)}; add a count of at least 2"
            );
        }

        if (steps < VerifyArguments.MinSteps)
        {
            errors.Add($"trial.steps: {steps} is too low to stop halfway; use at least {VerifyArguments.MinSteps}");
        }

        if (kill && processes < 2)
        {
            errors.Add($"--kill: needs at least 2 processes, but --processes is {processes}");
        }

        return errors;
    }

    /// <summary>Returns the number of steps of each run: as many as the user asked for, but not more than the trial has.</summary>
    public static int Steps(ResolvedSpec spec, int asked)
    {
        var given = EpochFields.AreSet(spec.Given) ? CheckedTrials.Select(spec).First() : spec.Given.Trial;
        return given is { HasSteps: true } trial ? Math.Min(asked, trial.Steps) : asked;
    }

    /// <summary>
    /// Plans a run for each worker count, and a run that stops halfway and resumes with another worker count. If <paramref name="kill"/> is true,
    /// also plans a run in which a process is killed.
    /// </summary>
    /// <param name="steps">Number of steps of each run.</param>
    public static IReadOnlyList<PlannedRun> PlanRuns(IReadOnlyList<int> counts, bool kill, int processes, int steps)
    {
        var least = counts.Min();
        var most = counts.Max();
        var runs = counts.Select(count => new PlannedRun($"{count}", [Stage(count, steps)])).ToList();
        if (kill)
        {
            runs.Add(new PlannedRun($"{most}-killed", [Stage(most, steps) with { KillAtUpdate = steps - 2 }]));
        }

        runs.Add(new PlannedRun($"{least}-to-{most}", [Stage(least, (steps + 1) / 2), Stage(most, steps)]));
        return runs;

        PlannedStage Stage(int workers, int last) => new(workers, Math.Min(workers, processes), last);
    }

    /// <summary>
    /// Returns the user's spec, limited to one trial. Everything that affects the weights stays as it is, so the trial keeps its hash.
    /// </summary>
    public static ResolvedSpec SpecFor(SweepSpec spec, PlannedRun run)
    {
        var one = spec.Clone();
        one.Limits ??= new Limits();
        one.Limits.MaxTrials = 1;
        one.Limits.MaxConcurrent = 1;
        one.EarlyTerminate = null;
        one.ClearConfirm();
        one.Resources ??= new Resources();
        // Only a run with a kill or a resume may train on fewer devices. Every other run must have all its devices.
        one.Resources.Workers =
            run.Killed || run.Resumed
                ? WorkerCount.Between(1, run.Last.Workers)
                : WorkerCount.Exactly(run.Last.Workers);
        return ResolvedSpec.Of(one);
    }

    private static IReadOnlyList<Violation> FindViolations(SweepSpec spec, int workers) =>
        SweepSpecRules.Check(SpecFor(spec, new PlannedRun("", [new PlannedStage(workers, 1, 1)])));
}

/// <summary>One of the runs whose results must be equal. Each stage continues from the checkpoint of the previous stage.</summary>
internal sealed record PlannedRun(string Name, IReadOnlyList<PlannedStage> Stages)
{
    public PlannedStage Last => Stages[^1];

    public bool Killed => Stages.Any(stage => stage.KillAtUpdate is not null);

    public bool Resumed => Stages.Count > 1;

    public override string ToString() =>
        string.Join(
            ", then ",
            Stages.Select(stage => Stages.Count > 1 ? $"{stage} to step {stage.StopAfter}" : $"{stage}")
        ) + (Last.KillAtUpdate is { } update ? $", one process killed in update {update}" : "");
}

/// <summary>Part of a run: a range of steps that a separate cluster trains.</summary>
/// <param name="StopAfter">The trial stops after this step, with a checkpoint.</param>
/// <param name="KillAtUpdate">
/// Number of the update (one optimizer step of one network) in which the process of rank 0 is killed, counted from 0. A training step has one
/// or more updates. Null if no process is killed.
/// </param>
internal sealed record PlannedStage(int Workers, int Processes, int StopAfter, int? KillAtUpdate = null)
{
    /// <summary>Number of devices of each process. If the devices can't be divided evenly, the first processes have one more device.</summary>
    public IEnumerable<int> Devices =>
        Enumerable
            .Range(0, Processes)
            .Select(process => (Workers / Processes) + (process < Workers % Processes ? 1 : 0));

    public override string ToString() =>
        $"{CountText.Format(Workers, "worker")} in {Processes} process{(Processes == 1 ? "" : "es")}";
}
