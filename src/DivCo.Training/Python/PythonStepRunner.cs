using DivCo.Collectives;
using DivCo.Protocol;
using DivCo.Training.Children;
using DivCo.Training.Loop;

namespace DivCo.Training.Python;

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

    /// <inheritdoc/>
    /// <exception cref="ChildException">A child has failed, or an audit has, or the shards have drifted apart.</exception>
    public bool Run(Func<bool> stopRequested, CancellationToken abort)
    {
        using var loan = _state.Python.Borrow(abort);
        var stops = AgreeOnStep(stopRequested, abort);
        var step = _state.Step;
        if (_state.IsAuditDue)
        {
            _state.Audit(mayTrain: true, abort);
        }

        if (!_state.TryCommitAhead())
        {
            Train();
        }

        TriggerKill(step);
        if (_state.IsSharded && AuditSchedule.IsCompared(_state.Step))
        {
            _state.CompareShards();
        }

        return stops;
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
            var wishes = Group.Gather(
                new Wish(Stops: Group.Leads && stopRequested(), Halts: _halt?.IsRequested == true)
            );
            if (!wishes.Any(wish => wish.Halts))
            {
                return wishes[0].Stops;
            }

            _state.Assemble();
            _halt?.Release();
            abort.ThrowIfCancellationRequested();
        }
    }

    private void Train()
    {
        var step = _state.Step;
        var batches = Group.OwnShards.ToDictionary(shard => shard, shard => _state.Batches.Get(step, shard));
        var shards = Group.CallAll(shard => new TrainingRole.Train(
            step,
            batches,
            _state.Batches.Prefetch(step, shard)
        ));
        foreach (var shard in Group.OwnShards)
        {
            DataWait += shards[shard].ReadDataWait();
        }

        var record = shards is [{ Record: null }] ? null : ChildRecord.Join([.. shards.Select(RequireRecord)]);
        _state.Commit(record, shards[0].HasValidated);
    }

    private ChildRecord RequireRecord(TrainedStep shard) =>
        shard.Record ?? throw _state.Python.Child.Reject("its step has no record");

    /// <summary>A step may have no exchange over gRPC, so a scripted kill of any phase comes at its end at the latest.</summary>
    private void TriggerKill(int step)
    {
        if (_communicator.Kill is { } kill)
        {
            kill.TriggerAt(_communicator.Device, step, kill.Phase);
        }
    }

    private sealed record Wish(bool Stops, bool Halts);
}
