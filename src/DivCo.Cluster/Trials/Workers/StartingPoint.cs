using DivCo.Cluster.Options;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>Takes over what others have trained before a worker: the checkpoint that its trial starts from, and the steps of another build.</summary>
internal sealed class StartingPoint(WorkerTicket ticket, ServerOptions options, TimeProvider time, ILogger log)
{
    /// <summary>Null unless a <see cref="BuildCheck"/> is recomputing steps.</summary>
    private volatile Recomputing? _recomputing;

    /// <summary>Describes the steps that are being recomputed. Null if there are none.</summary>
    public string? Progress => _recomputing?.Describe(time);

    /// <param name="warn">Gets a line that says which tensors the trial has taken, unless it has taken the whole state.</param>
    /// <exception cref="TrainingConfigException">The checkpoint can't be used.</exception>
    public void StartFromSource(Replica replica, Action<string> warn)
    {
        var sweep = options.GetSweepFolder(TrialId.Parse(ticket.TrialId).Sweep);
        var origin = ticket.Trial.Origin;
        try
        {
            var folder = sweep.GetSource(origin);
            sweep.CheckLinks(folder);
            var taken = replica.StartFrom(folder, origin);
            log.LogInformation("{Trial} {Taken}", ticket.TrialId, taken.Description);
            if (!taken.IsWhole)
            {
                warn(taken.Description);
            }
        }
        catch (CheckpointException e) when (e.Fault != CheckpointFault.Storage)
        {
            throw new TrainingConfigException(
                $"the checkpoint that this trial starts from can't be used: {e.Message}; restore it, or start a new trial from another one"
            );
        }
    }

    /// <inheritdoc cref="BuildCheck.FindDoubt"/>
    /// <param name="dropState">Called before a recomputation replaces the replica's state.</param>
    public string? CheckBuild(
        Replica replica,
        CheckpointFolder checkpoints,
        WrittenCheckpoint checkpoint,
        Action dropState,
        Action<string> warn,
        CancellationToken abort
    )
    {
        var began = time.GetTimestamp();
        var check = new BuildCheck(replica, checkpoints, ticket.TrialHash, abort)
        {
            StartFromSource = () => StartFromSource(replica, warn),
            Recomputing = (from, to) =>
            {
                dropState();
                _recomputing = from < to ? new(from, to, began) : _recomputing;
            },
        };
        try
        {
            var doubt = check.FindDoubt(checkpoint);
            if (doubt is null && _recomputing is { } done)
            {
                log.LogInformation(
                    "{Trial}: this build has recomputed the steps from {From} to {To} of another build, and got the same bits",
                    ticket.TrialId,
                    done.From,
                    done.To
                );
            }

            return doubt;
        }
        finally
        {
            _recomputing = null;
        }
    }

    /// <param name="Began">A timestamp.</param>
    private sealed record Recomputing(int From, int To, long Began)
    {
        /// <summary>The trial waits for as long as this text changes. <see cref="StallWatch"/> ends a step that hangs.</summary>
        public string Describe(TimeProvider time) =>
            $"recomputes the steps from {From} to {To}, which another build has trained; {(int)time.GetElapsedTime(Began).TotalMinutes} min so far";
    }
}
