using System.Runtime.CompilerServices;
using DivCo.Cli.Connection;
using DivCo.Protocol.V1;
using Grpc.Core;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// Handles the trials of a <c>divco run</c> that can't continue from their checkpoints. On a cluster, such a trial waits for
/// a user or for other devices. Neither can come during a run, so the sweep stops, unless the command has the answer.
/// </summary>
/// <param name="fresh">True if such trials start over.</param>
internal sealed class PendingDecisions(ServerGroup servers, bool fresh)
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
                await AnswerAsync(sweep.Id, trial, cancel);
            }
        }
    }

    private async Task AnswerAsync(string sweep, Trial trial, CancellationToken cancel)
    {
        try
        {
            using var connection = servers.Connect(cancel);
            if (fresh)
            {
                var request = new ResumeRequest { Id = trial.Id, Fresh = true };
                await connection.Sweeps.ResumeAsync(request, connection.Deadline);
                if (!(await connection.GetTrial(trial.Id)).NeedsDecision)
                {
                    return;
                }
            }

            await connection.Stop(sweep);
            Unanswered = trial;
        }
        catch (RpcException e) when (RpcFailure.IsUnreachable(e) || e.StatusCode == StatusCode.FailedPrecondition)
        {
            // The trial has started meanwhile, or the server has crashed. In that case, its successor sends the sweep again.
        }
    }
}
