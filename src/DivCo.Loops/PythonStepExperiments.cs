using DivCo.Children;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;

namespace DivCo.Loops;

/// <summary>The experiments on a step that spoils a loop's state. The caller has borrowed the children, and they run all shards.</summary>
/// <param name="state">Has the weights with which that step began.</param>
/// <param name="checksGradients">See <see cref="ChecksRole.Examine.ChecksGradients"/>.</param>
internal sealed class PythonStepExperiments(PythonState state, int failedStep, bool checksGradients, Deadline deadline)
    : FaultExperiments(failedStep, state.Definition.Body, state.Config, deadline)
{
    private const int LongestAccumulation = 64;

    private readonly Dictionary<string, bool> _outcomes = [];

    /// <summary>For each shard, the number of its rows in the failed step.</summary>
    private readonly int[] _shardRows = [.. state.NameRows(failedStep).Select(names => names.Count)];

    protected override int Rows => _shardRows.Sum();

    private int[] OwnRows => [.. Enumerable.Repeat(FailedStep, Rows)];

    /// <inheritdoc cref="Replica.FindSpoilingStep"/>
    public static Finding? FindSpoilingStep(PythonState state, IStepRunner steps, int end, Deadline deadline)
    {
        state.Python.Group.CallEach(new DatasetRole.KeepBatches());

        // The training has checked the state after this step, so these steps run at full speed.
        var finite = Math.Max(state.Step, (end - 1) / DueWork.CheckEvery * DueWork.CheckEvery);
        while (state.Step < finite)
        {
            deadline.Check(finite);
            steps.RunUntil(finite, () => deadline.Left <= TimeSpan.Zero, deadline.Abort);
        }

        // Try each further step first, because the experiments need the weights before it.
        while (state.Step < end)
        {
            deadline.Check(finiteStep: state.Step);
            var next = new PythonStepExperiments(state, state.Step + 1, checksGradients: false, deadline);
            if (next.Fails(next.FailedStep, next.OwnRows, redraw: 0))
            {
                var finding = next.Run();
                return finding.Fault?.Origin?.Kind == FaultKind.State ? next.FindEarlierStep() ?? finding : finding;
            }

            steps.Run(() => false, deadline.Abort);
        }

        return null;
    }

    protected override bool Fails(int step, IReadOnlyList<int> sources, int redraw)
    {
        var key = $"{step} {redraw} {string.Join(' ', sources)}";
        if (!_outcomes.TryGetValue(key, out var fails))
        {
            _outcomes[key] = fails = Compute(step, sources, redraw, seconds: null) is not null;
        }

        return fails;
    }

    protected override Fault Trace() =>
        Compute(FailedStep, OwnRows, redraw: 0, Deadline.Left.TotalSeconds)
        ?? throw new ExaminationException(
            "the result is finite if the operators run one by one, without torch.compile"
        );

    /// <summary>Examines the steps whose gradients this one has applied. Null if all of them are finite.</summary>
    private Finding? FindEarlierStep()
    {
        var first = Math.Max(FirstStep, FailedStep - LongestAccumulation);
        for (var step = FailedStep - 1; step >= first; step--)
        {
            var finding = new PythonStepExperiments(state, step, checksGradients: true, Deadline).Run();
            if (finding.Cause != FaultCause.NotRepeated)
            {
                return finding.Fault is null ? null : finding with { AppliedIn = FailedStep };
            }
        }

        return null;
    }

    private IEnumerable<int[]> Split(IReadOnlyList<int> sources)
    {
        var start = 0;
        foreach (var rows in _shardRows)
        {
            yield return [.. sources.Skip(start).Take(rows)];
            start += rows;
        }
    }

    /// <summary>Computes all shards of a step. Returns null if the result is finite.</summary>
    /// <param name="seconds">The time limit for tracing the NaN. Null to leave that out.</param>
    private Fault? Compute(int step, IReadOnlyList<int> sources, int redraw, double? seconds)
    {
        var batches = Split(sources).Select(ChooseRows).ToList();
        var answers = state.Python.Group.CallAll(shard => new ChecksRole.Examine(
            step - 1,
            state.Step,
            batches[shard].Source - 1,
            batches[shard].Places,
            redraw,
            seconds,
            checksGradients
        ));
        var (first, answer) = answers
            .Index()
            .MinBy(one => (one.Item is { Fault: null, Blocker: null }, one.Item.FiniteCalls));
        return answer.Blocker is { } blocker
            ? throw new ExaminationException(ChildFinding.Clean(blocker))
            : answer.Fault?.ToFault(state.IsSharded ? first : null);
    }

    /// <summary>Returns the step whose batch a shard gets, and the rows of that. Null for all.</summary>
    /// <remarks>The rows of two batches may not fit together. So the rows that stay also take the places of the others.</remarks>
    private (int Source, List<int>? Places) ChooseRows(int[] sources)
    {
        var kept = Enumerable.Range(0, sources.Length).Where(row => sources[row] == FailedStep).ToList();
        if (kept.Count == sources.Length)
        {
            return (FailedStep, null);
        }

        if (kept.Count == 0)
        {
            return (sources[0], null);
        }

        return (FailedStep, [.. sources.Select((source, row) => source == FailedStep ? row : kept[row % kept.Count])]);
    }
}
