using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Settings;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// Starts the sweep of a <c>divco run</c>, and stops all other sweeps. The results folder may contain unfinished sweeps of earlier runs, which the
/// servers would continue on the same devices. The sweep itself may also exist already, for example if the user continues it.
/// </summary>
/// <param name="extends">True if the sweep exists, and gets a new spec.</param>
internal sealed class ExclusiveSweep(
    ClusterConnection connection,
    ServerGroup servers,
    string id,
    Terminal terminal,
    bool extends = false
)
{
    private const int Attempts = 4;

    private static readonly TimeSpan _folderTimeout = TimeSpan.FromMinutes(10);

    /// <summary>The sweeps that the results folder had before this one was submitted.</summary>
    public IReadOnlyList<Sweep> Earlier { get; private set; } = [];

    /// <summary>True to reuse no trials of earlier sweeps, even without --fresh.</summary>
    public bool TrainsAnew { get; init; }

    /// <summary>The command's observations. Null if it has none.</summary>
    public SweepCall? Call { get; init; }

    /// <summary>The recomputed step that <c>start_from</c> names. Null if the sweep needs none.</summary>
    public WrittenCheckpoint? Source { get; init; }

    /// <summary>
    /// Stops all other sweeps, and submits the sweep of this run. If the sweep was stopped or failed in an earlier run, resumes it.
    /// </summary>
    /// <exception cref="CommandException">The servers of this run are too busy to answer.</exception>
    public async Task StartAsync(SweepSpec spec, CancellationToken cancel, bool inexact = false, bool fresh = false)
    {
        for (var attempt = 1; ; attempt++)
        {
            try
            {
                await TryStartAsync(spec, inexact, fresh, cancel);
                return;
            }
            catch (RpcException slow) when (RpcFailure.IsUnreachable(slow) && !cancel.IsCancellationRequested)
            {
                if (attempt >= Attempts)
                {
                    throw new CommandException(
                        ExitCode.Unreachable,
                        $"the server of this run does not answer ({RpcFailure.Reason(slow)}), because this machine is too busy; run the sweep again later with --id {id}"
                    );
                }

                // Trying again is safe, because the server doesn't repeat what it has already done.
                terminal.WriteInfo("the server doesn't answer yet, because this machine is busy; retrying");
            }
        }
    }

    private async Task TryStartAsync(SweepSpec spec, bool inexact, bool fresh, CancellationToken cancel)
    {
        await WaitForFolderAsync(cancel);
        foreach (var other in Earlier)
        {
            if (other.Id != id && other.Id != Call?.Continues && !other.HasEnded())
            {
                terminal.WriteInfo(
                    $"stopping {other.Id}, which was interrupted; its checkpoints are kept; to continue it later, use --id {other.Id}"
                );
                await connection.Stop(other.Id);
            }
        }

        // After a kill, the servers continue a sweep at once. Its trials must start again to read from new places, and end before others keep them.
        foreach (var running in Earlier.Where(other => !other.HasEnded()))
        {
            if (running.Id == Call?.Continues || (running.Id == id && HasMoved(running.Spec, spec)))
            {
                await connection.Stop(running.Id);
                await WaitForEndAsync(running.Id, cancel);
            }
        }

        var request = new SubmitRequest
        {
            Spec = await new Transfer(connection, terminal, cancel).UploadModulesAsync(spec),
            Id = id,
            Call = ByteString.CopyFrom(Call?.Encode() ?? []),
            Fresh = fresh || TrainsAnew,
            SourceManifest = await new Transfer(connection, terminal, cancel).UploadSourceAsync(Source),
        };
        var sweep = extends
            ? await connection.Sweeps.ExtendAsync(new() { Id = id, Spec = request.Spec }, connection.CheckDeadline)
            : await connection.Sweeps.SubmitAsync(request, connection.CheckDeadline);
        if (sweep.SubmitRemark != "")
        {
            terminal.WriteRemark(sweep.SubmitRemark);
        }

        if (fresh && sweep.Status.State == State.Succeeded)
        {
            terminal.WriteInfo(
                $"{id} has already succeeded and isn't trained again; to train it again, use another --id or none"
            );
        }

        if (sweep.Status.State == State.Stopping)
        {
            terminal.WriteInfo($"{id} is still stopping after an earlier run; waiting until it has stopped");
            sweep = await WaitForEndAsync(id, cancel);
        }

        if (sweep.Status.HasDiverged())
        {
            terminal.WriteInfo(
                $"{id} has diverged before, and isn't trained again; change its settings, its code or its data"
            );
            return;
        }

        var ended = sweep.Status.State is State.Stopped or State.Failed;
        if (ended || (inexact && !sweep.HasEnded() && Call?.Continues is null))
        {
            var before = sweep.Status.State switch
            {
                State.Stopped => "was stopped",
                State.Failed => "had failed",
                _ => "had not ended",
            };
            terminal.WriteInfo($"{id} {before}; resuming it");
            await connection.Sweeps.ResumeAsync(new ResumeRequest { Id = id, Inexact = inexact }, connection.Deadline);
        }
    }

    private bool HasMoved(SweepSpec stored, SweepSpec given) =>
        Call?.Move(stored, given).Places.Count > 0
        || !DatasetFields.PathsIn(stored).SequenceEqual(DatasetFields.PathsIn(given));

    /// <summary>Reads <see cref="Earlier"/>, and waits while the servers know the sweep, but can't reach its folder.</summary>
    private async Task WaitForFolderAsync(CancellationToken cancel)
    {
        var start = TimeProvider.System.GetTimestamp();
        for (var isFirst = true; ; isFirst = false)
        {
            Earlier = await connection.ListSweeps();
            if (Earlier.FirstOrDefault(sweep => sweep.Id == id && sweep.Status.IsUnavailable) is not { } waiting)
            {
                return;
            }

            if (TimeProvider.System.GetElapsedTime(start) > _folderTimeout)
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"after {_folderTimeout.TotalMinutes} minutes, {id} is still {waiting.Status.Reason}"
                );
            }

            if (isFirst)
            {
                terminal.WriteInfo($"{id} is {waiting.Status.Reason}");
            }

            await Task.Delay(TimeSpan.FromSeconds(1), cancel);
        }
    }

    private async Task<Sweep> WaitForEndAsync(string sweep, CancellationToken cancel)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(ServerGroup.StopTimeout);
        try
        {
            return await servers.FollowAsync(sweep, deadline.Token).LastAsync(deadline.Token);
        }
        catch (Exception late)
            when (!cancel.IsCancellationRequested
                && deadline.IsCancellationRequested
                && late is OperationCanceledException or RpcException
            )
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{sweep} did not stop within {ServerGroup.StopTimeout.TotalMinutes} minutes; run the command again to keep waiting"
            );
        }
    }
}
