using DivCo.Children;
using DivCo.Collectives;
using DivCo.Engine.Training;
using DivCo.Formats;

namespace DivCo.Loops;

/// <summary>Runs the steps of a user's loop on one rank, with a child for each of its shards.</summary>
/// <remarks>
/// With several shards, no rank has the whole state meanwhile. So the ranks halt together between two steps, and leave it to rank 0. After any other
/// interruption, the trial returns to its last checkpoint.
/// </remarks>
internal sealed class PythonStepRunner : IStepRunner
{
    private readonly PythonState _state;
    private readonly Communicator _communicator;

    /// <summary>Null with one shard, whose state is whole between any two steps.</summary>
    private readonly HaltGate? _halt;

    public PythonStepRunner(PythonState state, TrainingRun run)
    {
        _state = state;
        _communicator = run.Communicator;
        _halt = state.IsSharded ? run.Halt : null;
        OpenRoute(run);
    }

    public TimeSpan DataWait { get; private set; }

    public TimeSpan HiddenExchange => TimeSpan.Zero;

    private ShardGroup Group => _state.Python.Group;

    public bool Run(Func<bool> stopRequested, CancellationToken abort) =>
        RunUntil(_state.Step + 1, stopRequested, abort);

    /// <inheritdoc/>
    /// <exception cref="ChildException">A child has failed, or an audit has, or the shards have drifted apart.</exception>
    public bool RunUntil(int end, Func<bool> stopRequested, CancellationToken abort)
    {
        using var loan = _state.Python.Borrow(abort);
        var stops = AgreeOnStep(stopRequested, abort);
        var first = _state.Step;
        if (_state.IsAuditDue && !stops)
        {
            // The untrained state gets no checkpoint, so the first step is never left out.
            _state.Audits.Audit(mayTrain: true, abort, first > 0 ? () => ReadWish(stopRequested).Stops : null);
            stops = Group.Gather(ReadWish(stopRequested))[0].Stops;
        }

        if (_state.TryCommitAhead())
        {
            TriggerKill(first);
        }
        else if (stops && first > 0 && _state.ValidatesNext)
        {
            return true;
        }
        else
        {
            Train(stops ? first + 1 : FindNextCheck(end), WantsEnd);
        }

        if (_state.IsSharded && AuditSchedule.IsCompared(_state.Step))
        {
            _state.Tensors.CompareShards();
        }

        // A stop may have ended the span.
        return stops || Group.Gather(ReadWish(stopRequested))[0].Stops;

        bool WantsEnd() =>
            abort.IsCancellationRequested || ReadWish(stopRequested) is { Stops: true } or { Halts: true };
    }

    public void Dispose() => _halt?.Release();

    /// <summary>NCCL allows only one process on each GPU.</summary>
    private void OpenRoute(TrainingRun run)
    {
        var workers = run.Communicator.Size;
        var shards = _state.Config.DataShards;
        if (workers < shards && _state.Memory.IsOnGpu && run.IsFirstRank)
        {
            run.Route.Warning(
                $"has {shards} shards on {CountText.Format(workers, "GPU")}, so they take turns, and send their gradients through the host's memory. "
                    + $"That's slow: give it {shards} GPUs (devices, resources.workers), or fewer shards, which changes the weights"
            );
            return;
        }

        if (workers == 1)
        {
            return;
        }

        if (workers == shards)
        {
            using var loan = _state.Python.Borrow(CancellationToken.None);
            var route = new DirectRoute(_state, run.Communicator, new(run.Communicator, () => _state.Step), run.Route);
            Group.Route = route.TryOpen() ? run.Route : null;
        }
        else if (run.Route.WantsDirect && run.IsFirstRank)
        {
            run.Route.Warning(
                $"sends its gradients through the host's memory while shards share a device; the direct route needs {shards} workers"
            );
        }
    }

    /// <summary>Returns true if the run stops after the next step. Throws instead if any rank must halt.</summary>
    private bool AgreeOnStep(Func<bool> stopRequested, CancellationToken abort)
    {
        // A rank that hasn't been asked to halt yet finds in its second round that its peers have left.
        while (true)
        {
            _halt?.Hold();
            var wishes = Group.Gather(ReadWish(stopRequested));
            if (!wishes.Any(wish => wish.Halts))
            {
                return wishes[0].Stops;
            }

            _state.Tensors.Assemble();
            _halt?.Release();
            abort.ThrowIfCancellationRequested();
        }
    }

    private Wish ReadWish(Func<bool> stopRequested) =>
        new(Stops: Group.Leads && stopRequested(), Halts: _halt?.IsRequested == true);

    /// <summary>Returns the next number of completed steps that gets an audit or a comparison, or else <paramref name="end"/>.</summary>
    private int FindNextCheck(int end)
    {
        var step = _state.Step + 1;
        while (step < end && !_state.IsAuditedAt(step) && !(_state.IsSharded && AuditSchedule.IsCompared(step)))
        {
            step++;
        }

        return step;
    }

    private void Train(int end, Func<bool> wantsEnd)
    {
        var first = _state.Step;
        using var span = new StepSpan(first, end, _state.Config.DataShards) { WantsEnd = wantsEnd, Reached = Reach };
        var shards = Group.Train(span, new(first, end, span.Handle));
        foreach (var shard in Group.OwnShards)
        {
            DataWait += shards[shard].ReadDataWait();
        }

        var count = shards[0].Records.Count;
        var isPossible = first + count > _state.Step && first + count <= end;
        if (!isPossible || shards.Any(shard => shard.Records.Count != count))
        {
            var counts = string.Join(", ", shards.Select(shard => shard.Records.Count));
            throw _state.Python.Child.Reject($"after step {first}, its shards have the numbers of {counts} steps");
        }

        Reach(first + count);
        _state.AddRecords(shards is [var only] ? only.Records : [.. Enumerable.Range(0, count).Select(Join)]);

        ChildRecord Join(int position) => ChildRecord.Join([.. shards.Select(shard => shard.Records[position])]);
    }

    private void Reach(int step)
    {
        while (_state.Step < step)
        {
            _state.CountStep();
            TriggerKill(_state.Step - 1);
        }
    }

    /// <summary>A step may have no exchange over gRPC, so a scripted kill of any phase comes at the latest when the server learns of its end.</summary>
    private void TriggerKill(int step)
    {
        if (_communicator.Kill is { } kill)
        {
            kill.TriggerAt(_communicator.Device, step, kill.Phase);
        }
    }

    private sealed record Wish(bool Stops, bool Halts);
}
