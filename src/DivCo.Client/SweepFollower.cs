using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Client;

/// <summary>
/// Follows a sweep until it ends. If a server dies, connects to another one. After each connection, the server first sends the current state, even if
/// nothing has changed. A state that was already returned is skipped.
/// </summary>
/// <param name="addresses">Returns the addresses of the servers that are running at the moment.</param>
/// <param name="timeout">Gives up if no server has answered for this long.</param>
internal sealed class SweepFollower(
    string sweepId,
    Func<IReadOnlyList<Uri>> addresses,
    Credentials credentials,
    TimeSpan timeout,
    TimeProvider time
)
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(300);

    /// <summary>Called with a message when no server answers any more.</summary>
    public Action<string>? Report { get; init; }

    /// <summary>True if no server has answered since the start.</summary>
    public bool IsUnknown => _silentSince is not null && _revision == 0;

    private long? _silentSince;
    private RpcException? _failure;
    private ulong _revision;

    /// <summary>The first state that arrived. Null until then.</summary>
    private Sweep? _first;

    /// <summary>Returns the current state, then every change, until the sweep has ended.</summary>
    /// <exception cref="ClientException">No server answered for too long, or the sweep's folder was removed or replaced.</exception>
    /// <exception cref="RpcException">The server returned an error, such as an unknown sweep. Retrying wouldn't help.</exception>
    public async IAsyncEnumerable<Sweep> FollowAsync([EnumeratorCancellation] CancellationToken cancel)
    {
        for (var attempt = 0; ; attempt++)
        {
            if (addresses() is { Count: > 0 } live)
            {
                using var connection = new ClusterClient(live[attempt % live.Count], credentials);
                using var call = connection.Sweeps.Watch(
                    new WatchSweepRequest { Id = sweepId, ChangesOnly = true },
                    cancellationToken: cancel
                );
                var known = new KnownTrials();
                while (await NextAsync(call.ResponseStream, cancel) is { } sweep)
                {
                    _first ??= sweep;
                    if (!Equals(sweep.Status.SubmittedAt, _first.Status.SubmittedAt))
                    {
                        throw CreateGone("now has another sweep");
                    }

                    known.Complete(sweep.Status);
                    if (sweep.Status.Revision != _revision || sweep.HasEnded())
                    {
                        _revision = sweep.Status.Revision;
                        yield return sweep;
                    }

                    if (sweep.HasEnded())
                    {
                        yield break;
                    }
                }
            }

            if (_silentSince is null)
            {
                Report?.Invoke($"no server answers ({Reason}); retrying for {timeout.TotalSeconds} s");
                _silentSince = time.GetTimestamp();
            }

            if (time.GetElapsedTime(_silentSince.Value) > timeout)
            {
                throw new ClientException(
                    StatusCode.Unavailable,
                    $"no server answered for {timeout.TotalSeconds} s while watching {sweepId}: {Reason}"
                );
            }

            await Task.Delay(Pause, cancel);
        }
    }

    private string Reason => _failure is null ? "no server is running" : RpcFailure.Reason(_failure);

    /// <summary>Waits for the next state of the sweep. Null if the connection is lost, so that the caller has to connect again.</summary>
    private async Task<Sweep?> NextAsync(IAsyncStreamReader<Sweep> stream, CancellationToken cancel)
    {
        try
        {
            var sweep = await stream.ReadWholeAsync(cancel);
            _silentSince = null;
            return sweep;
        }
        catch (RpcException gone) when (gone.StatusCode == StatusCode.NotFound && _first is not null)
        {
            throw CreateGone("was removed or renamed");
        }
        catch (RpcException failure)
            when (!cancel.IsCancellationRequested && (IsTemporary(failure.StatusCode) || IsStarting(failure)))
        {
            _failure = failure;
            return null;
        }
    }

    private ClientException CreateGone(string what) =>
        new(
            StatusCode.FailedPrecondition,
            $"{sweepId} has stopped, because its folder {_first!.Status.Results} {what}; if you have moved it, use its new name as the id to continue from its checkpoints"
        );

    /// <summary>
    /// Returns whether the server may have rejected the call only because it's still starting. A new server accepts calls shortly before it writes
    /// the key with which its user logs in.
    /// </summary>
    private bool IsStarting(RpcException failure) =>
        failure.StatusCode == StatusCode.Unauthenticated && _silentSince is not null;

    private static bool IsTemporary(StatusCode status) =>
        status
            is StatusCode.Unavailable
                or StatusCode.Internal
                or StatusCode.Cancelled
                or StatusCode.Aborted
                or StatusCode.DeadlineExceeded
                or StatusCode.Unknown;
}
