using DivCo.Training.Children;
using DivCo.Training.Diagnosis;

namespace DivCo.Training.Python;

/// <summary>The experiments on a skipped step of a loop's optimizer. The caller has borrowed the child.</summary>
internal sealed class PythonStepExperiments(PythonState state, SkippedUpdate skip, Deadline deadline)
    : SkipExperiments(skip, state.KnownSkips, state.Config, deadline)
{
    private const int LongestAccumulation = 64;

    private readonly Dictionary<string, bool> _outcomes = [];

    protected override int Rows => Enumerable.Range(0, state.Config.DataShards).Sum(CountRows);

    /// <summary>Examines a skip. If its step is finite by itself, examines the earlier ones, whose gradients it may have accumulated.</summary>
    public static Finding Examine(PythonState state, SkippedUpdate skip, Deadline deadline)
    {
        var experiments = new PythonStepExperiments(state, skip, deadline);
        var finding = experiments.Run();
        if (finding.Cause != FaultCause.NotRepeated)
        {
            return finding;
        }

        var first = Math.Max(experiments.FirstStep, skip.Step - LongestAccumulation);
        for (var step = skip.Step - 1; step >= first && state.KnownSkips.Recent.All(one => one.Step != step); step--)
        {
            var earlier = new PythonStepExperiments(state, skip with { Step = step }, deadline).Run();
            if (earlier.Cause != FaultCause.NotRepeated)
            {
                return earlier.Fault is null ? finding : earlier with { SkippedIn = skip.Step };
            }
        }

        return finding;
    }

    /// <summary>Runs an action on rank 0, while the other ranks compute their shards of its experiments.</summary>
    public static void RunTogether(PythonState state, Action examine)
    {
        var group = state.Python.Group;
        if (group.Leads)
        {
            examine();
            if (!group.HasEnded)
            {
                group.Broadcast<Experiment>(() => null);
            }

            return;
        }

        while (group.Broadcast<Experiment>(() => null) is { } experiment)
        {
            group.CallAll(shard => experiment.CreateRequest(state, shard));
        }
    }

    protected override bool IsDue(int step) => true;

    protected override bool Fails(int step, IReadOnlyList<int> sources, int redraw)
    {
        var key = $"{step} {redraw} {string.Join(' ', sources)}";
        if (!_outcomes.TryGetValue(key, out var fails))
        {
            _outcomes[key] = fails = Compute(new(Skip.Step, step, [.. Split(sources)], redraw)) is not null;
        }

        return fails;
    }

    protected override Fault Trace()
    {
        var own = Split([.. Enumerable.Repeat(Skip.Step, Rows)]);
        var experiment = new Experiment(Skip.Step, Skip.Step, [.. own], Redraw: 0, Deadline.Left.TotalSeconds);
        return Compute(experiment)
            ?? throw new ExaminationException(
                "the result is finite if the operators run one by one, without torch.compile"
            );
    }

    private int CountRows(int shard) => state.Batches.CountRows(Skip.Step - 1, shard);

    private IEnumerable<int[]> Split(IReadOnlyList<int> sources)
    {
        var start = 0;
        foreach (var rows in Enumerable.Range(0, state.Config.DataShards).Select(CountRows))
        {
            yield return [.. sources.Skip(start).Take(rows)];
            start += rows;
        }
    }

    /// <summary>Computes all shards of a step. Returns null if the result is finite.</summary>
    private Fault? Compute(Experiment experiment)
    {
        Deadline.Check();

        // The loop may fail for a number beyond the last step, and a shard that fails ends the others too.
        if (state.IsSharded && state.Step >= state.Config.Steps)
        {
            throw new ExaminationException("the trial has no further step; in Python, trial.replay explains this one");
        }

        var group = state.Python.Group;
        group.Broadcast(() => experiment);
        var answers = group.CallAll(shard => experiment.CreateRequest(state, shard));
        var (first, answer) = answers
            .Index()
            .MinBy(one => (one.Item is { Fault: null, Blocker: null }, one.Item.FiniteCalls));
        return answer.Blocker is { } blocker
            ? throw new ExaminationException(ChildFinding.Clean(blocker))
            : answer.Fault?.ToFault(state.IsSharded ? first : null);
    }

    /// <param name="Skipped">The step whose rows are replaced.</param>
    /// <param name="Sources">For each row of each shard, the step from which it comes.</param>
    /// <param name="Seconds">The time limit for tracing the NaN. Null to leave that out.</param>
    private sealed record Experiment(int Skipped, int Step, int[][] Sources, int Redraw, double? Seconds = null)
    {
        public ChecksRole.Examine CreateRequest(PythonState state, int shard)
        {
            var mixed = state.Batches.Mix(Skipped - 1, shard, [.. Sources[shard].Select(source => source - 1)]);

            // A Dataset's own transforms are random too, such as a dropout of words.
            var batch = mixed is DatasetBatch rows
                ? rows with
                {
                    Draws = [.. rows.Draws.Select(draw => draw + Redraw)],
                }
                : mixed;
            return new(Step - 1, shard, batch, Redraw, Seconds, state.Step);
        }
    }
}
