using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Diagnosis;

/// <summary>
/// The experiments that tell a bad row from a divergence. Each computes a failed update again with the present weights, and with some of its rows
/// replaced by those of another step. Steps count from 1.
/// </summary>
/// <param name="failedStep">The step in which the update has failed.</param>
/// <param name="update">The update of a built-in task, or the body of a loop.</param>
public abstract class FaultExperiments(int failedStep, string update, TrainingConfig config, Deadline deadline)
{
    /// <summary>The search ends after this many guilty rows.</summary>
    public const int MaxBadRows = 8;

    private const int OtherSteps = 2;

    /// <summary>Rows are only blamed if they fail with so many other sets of random numbers. Dropout may spoil a short row every second time.</summary>
    private const int Redraws = 10;

    private readonly List<int> _badPositions = [];
    private bool _hasClearedRow;
    private Finding _finding = new(failedStep, update, FaultCause.Unknown);

    protected int FailedStep => failedStep;

    protected string Update => update;

    protected Deadline Deadline => deadline;

    /// <summary>The first step that this trial has trained itself.</summary>
    protected int FirstStep => StartFields.GetFirstStep(config.Spec) + 1;

    /// <summary>False if no update of the trial came before the failed one.</summary>
    protected virtual bool HasTrained => failedStep > FirstStep;

    /// <summary>Number of rows in the failed step.</summary>
    protected virtual int Rows => config.BatchSize;

    /// <summary>Runs the experiments. If one can't be made, returns what the earlier ones have shown.</summary>
    public Finding Run()
    {
        try
        {
            FindCause();
        }
        catch (ExaminationException e)
        {
            _finding = _finding with { Blocker = e.Message };
        }

        return _finding with
        {
            BadPositions = _badPositions,
        };
    }

    /// <summary>Returns true if the update runs in a step.</summary>
    protected virtual bool IsDue(int step) => true;

    /// <summary>Returns true if the update has failed in an earlier step too, so that its rows are no replacements.</summary>
    protected virtual bool HasFailed(int step) => false;

    /// <summary>Computes the update, and returns true if it fails. Leaves the state as it is.</summary>
    /// <param name="step">The step whose number and random numbers the update gets.</param>
    /// <param name="sources">For each position in the whole batch, the step from whose batch that row comes.</param>
    /// <param name="redraw">Above 0, selects other random numbers than the step's.</param>
    /// <exception cref="ExaminationException">The experiment can't be made.</exception>
    protected abstract bool Fails(int step, IReadOnlyList<int> sources, int redraw);

    /// <summary>Computes the update with its own rows, and follows the NaN to its origin. Called after that has failed once more.</summary>
    /// <exception cref="ExaminationException">The update can't be traced. The other experiments follow anyway.</exception>
    protected abstract Fault? Trace();

    private void FindCause()
    {
        if (!FailsWithAll(failedStep, source: failedStep))
        {
            _finding = _finding with { Cause = FaultCause.NotRepeated };
            return;
        }

        try
        {
            _finding = _finding with { Fault = Trace() };
        }
        catch (ExaminationException e)
        {
            _finding = _finding with { Blocker = e.Message };
        }

        var kind = _finding.Fault?.Origin?.Kind;
        var earlier = ListCleanSteps(direction: -1);
        var others = earlier.Concat(ListCleanSteps(direction: 1)).Take(OtherSteps).ToList();
        if (kind is FaultKind.State or FaultKind.Initial || others.Count == 0)
        {
            var isOld = kind == FaultKind.State && HasTrained;
            _finding = _finding with { Cause = isOld ? FaultCause.Weights : FaultCause.Code };
            return;
        }

        if (others.Find(other => !FailsWithAll(failedStep, source: other)) is > 0 and var harmless)
        {
            ExamineRows(harmless);
            return;
        }

        if (others.Exists(other => !FailsWithAll(other, source: other)))
        {
            _finding = _finding with { Cause = FaultCause.Step };
            return;
        }

        // Another update may have ruined its network before this one could run for the first time.
        var hasGrown = HasTrained && kind is FaultKind.Overflow or FaultKind.HalfOverflow;
        _finding = _finding with { Cause = earlier.Count > 0 || hasGrown ? FaultCause.Weights : FaultCause.Code };
    }

    /// <summary>Tells bad rows from ordinary ones that have met unlucky random numbers.</summary>
    private void ExamineRows(int harmless)
    {
        if (!FailsWithAnyDraws([.. Enumerable.Repeat(failedStep, Rows)]))
        {
            _finding = _finding with { Cause = FaultCause.Chance };
            return;
        }

        _finding = _finding with { Cause = FaultCause.Rows };
        Bisect(harmless, start: 0, Rows);
        if (_badPositions.Count == 0 && _hasClearedRow)
        {
            _finding = _finding with { Cause = FaultCause.Chance };
        }
    }

    /// <summary>Returns the nearest steps before or after the failure in which the update runs, and isn't known to fail.</summary>
    private List<int> ListCleanSteps(int direction)
    {
        List<int> found = [];
        for (var step = failedStep + direction; step >= FirstStep && step <= config.Steps; step += direction)
        {
            // A later step is worth a try even if it has failed: nothing else would show that every batch does.
            if (IsDue(step) && (direction > 0 || !HasFailed(step)))
            {
                found.Add(step);
            }

            if (found.Count == OtherSteps)
            {
                break;
            }
        }

        return found;
    }

    /// <summary>Finds the rows of a failing range that also fail alone among the rows of another step.</summary>
    private void Bisect(int other, int start, int end)
    {
        if (end - start == 1)
        {
            if (FailsWithAnyDraws(Isolate(other, start..end)))
            {
                _badPositions.Add(start);
            }
            else
            {
                _hasClearedRow = true;
            }

            return;
        }

        var middle = (start + end) / 2;
        foreach (var (low, high) in new[] { (start, middle), (middle, end) })
        {
            if (_badPositions.Count < MaxBadRows && FailsInTime(failedStep, Isolate(other, low..high)))
            {
                Bisect(other, low, high);
            }
        }
    }

    /// <summary>Returns the sources that put some rows of the failed step among those of another one.</summary>
    private int[] Isolate(int other, Range rows)
    {
        var sources = Enumerable.Repeat(other, Rows).ToArray();
        sources.AsSpan(rows).Fill(failedStep);
        return sources;
    }

    private bool FailsWithAnyDraws(int[] sources) =>
        Enumerable.Range(1, Redraws).All(redraw => FailsInTime(failedStep, sources, redraw));

    private bool FailsWithAll(int step, int source) => FailsInTime(step, [.. Enumerable.Repeat(source, Rows)]);

    private bool FailsInTime(int step, int[] sources, int redraw = 0)
    {
        deadline.Check();
        return Fails(step, sources, redraw);
    }
}
