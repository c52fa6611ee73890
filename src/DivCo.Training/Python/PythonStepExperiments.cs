using DivCo.Training.Children;
using DivCo.Training.Diagnosis;

namespace DivCo.Training.Python;

/// <summary>The experiments on a skipped update of a user's step. The caller has borrowed the child.</summary>
/// <remarks>The mean of finite shards is finite, so the child computes one shard at a time, and each only once.</remarks>
internal sealed class PythonStepExperiments(PythonState state, SkippedUpdate skip, Deadline deadline)
    : SkipExperiments(skip, state.KnownSkips, state.Config, deadline)
{
    private readonly Dictionary<string, bool> _outcomes = [];

    /// <summary>The shard that has failed last. Each experiment tries it first.</summary>
    private int _suspect;

    protected override bool HasTrained =>
        base.HasTrained || state.Definition.Updates[state.Schedule.ListDue(Skip.Step - 1).First()].Name != Skip.Update;

    protected override int Rows => Enumerable.Range(0, state.Config.DataShards).Sum(CountRows);

    protected override bool IsDue(int step) =>
        state.Definition.Updates.Any(update => update.Name == Skip.Update && update.IsDue(step - 1));

    protected override bool Fails(int step, IReadOnlyList<int> sources, int redraw)
    {
        foreach (var (shard, own) in Split(sources).Index().OrderBy(one => one.Index != _suspect))
        {
            var key = $"{step} {redraw} {shard} {string.Join(' ', own)}";
            if (!_outcomes.TryGetValue(key, out var fails))
            {
                _outcomes[key] = fails = Compute(step, shard, own, redraw, traces: false) is not null;
            }

            if (fails)
            {
                _suspect = shard;
                return true;
            }
        }

        return false;
    }

    protected override Fault Trace() =>
        Compute(Skip.Step, _suspect, [.. Enumerable.Repeat(Skip.Step, CountRows(_suspect))], redraw: 0, traces: true)
            ?.ToFault()
        ?? throw new ExaminationException(
            "the update is finite if its operators run one by one, without torch.compile"
        );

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

    private ChildFinding? Compute(int step, int shard, int[] sources, int redraw, bool traces)
    {
        Deadline.Check();
        var batch = state.Batches.Mix(Skip.Step - 1, shard, [.. sources.Select(source => source - 1)]);
        if (batch is DatasetBatch rows)
        {
            // A Dataset's own transforms are random too, such as a dropout of words.
            batch = rows with { Draws = [.. rows.Draws.Select(draw => draw + redraw)] };
        }

        double? seconds = traces ? Deadline.Left.TotalSeconds : null;
        var answer = state.Python.Child.Call(
            new ChecksRole.Examine(step - 1, Skip.Update, shard, batch, redraw, seconds)
        );
        return answer.Obstacle is { } obstacle
            ? throw new ExaminationException(ChildFinding.Clean(obstacle))
            : answer.Fault;
    }
}
