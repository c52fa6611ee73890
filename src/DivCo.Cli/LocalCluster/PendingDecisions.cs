using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// Handles the trials of a <c>divco run</c> that can't continue from their checkpoints. On a cluster, such a trial waits for
/// a user or for other devices. Neither can come during a run, so the sweep stops.
/// </summary>
internal sealed class PendingDecisions(ServerGroup servers)
{
    /// <summary>The trial because of which the sweep was stopped. Null if there is none.</summary>
    public Trial? Unanswered { get; private set; }

    /// <summary>Passes on a sweep's revisions, and reacts to each trial that needs a decision.</summary>
    public async IAsyncEnumerable<Sweep> WatchAsync(
        IAsyncEnumerable<Sweep> revisions,
        [EnumeratorCancellation] CancellationToken cancel
    )
    {
        await foreach (var sweep in revisions)
        {
            yield return sweep;
            foreach (var trial in sweep.Status.Trials.Where(trial => trial.NeedsDecision && Unanswered is null))
            {
                await StopAsync(sweep.Id, trial, cancel);
            }
        }
    }

    private async Task StopAsync(string sweep, Trial trial, CancellationToken cancel)
    {
        try
        {
            using var connection = servers.Connect(cancel);

            await connection.StopAsync(sweep, cancel);
            Unanswered = trial;
        }
        catch (RpcException e) when (RpcFailure.IsUnreachable(e))
        {
            // The server has crashed. Its successor sends the sweep again.
        }
    }
}
