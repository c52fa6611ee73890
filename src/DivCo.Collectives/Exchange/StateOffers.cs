using DivCo.Collectives.Exchange.V1;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Collectives.Exchange;

/// <summary>The training states that workers of this process offer to new workers, at most one for each trial.</summary>
internal sealed class StateOffers
{
    public const int MaxChunkBytes = 1 << 20;

    private static readonly TimeSpan _revokeTimeout = TimeSpan.FromSeconds(10);

    private readonly Lock _gate = new();
    private readonly RecentTrials<Entry> _newest = new(entry => !entry.IsRevoked);

    /// <exception cref="InvalidOperationException">
    /// This process has already offered a state for this quorum of the trial, or for a later one.
    /// </exception>
    public IDisposable Offer(string trialId, uint epoch, StateOffer offer)
    {
        var entry = new Entry(trialId, epoch, offer);
        lock (_gate)
        {
            if (_newest.Get(trialId) is { } before && before.Epoch >= epoch)
            {
                throw new InvalidOperationException(
                    $"Can't offer a state for quorum {epoch} of {trialId}: {before.Source} already offered one for quorum {before.Epoch}."
                );
            }

            _newest.Set(trialId, entry);
        }

        return entry;
    }

    public void Forget(string trialId)
    {
        lock (_gate)
        {
            _newest.Remove(trialId);
        }
    }

    /// <summary>Returns the chunks of a state. If they are null, the status has the reason.</summary>
    /// <param name="newestJoined">The newest epoch of the trial that a rank of this process has joined.</param>
    public (IEnumerable<StateChunk>? Chunks, Status Refusal) Open(FetchStateRequest request, uint? newestJoined)
    {
        var quorum = $"quorum {request.Epoch} of {request.TrialId}";
        lock (_gate)
        {
            var entry = _newest.Get(request.TrialId);
            if (entry is null || entry.Epoch < request.Epoch)
            {
                return newestJoined >= request.Epoch
                    ? Stale($"{quorum} has already started: this process trains in quorum {newestJoined}")
                    : (null, new Status(StatusCode.NotFound, $"no state for {quorum} is offered here yet"));
            }

            return entry switch
            {
                _ when entry.Epoch > request.Epoch => Stale(
                    $"{quorum} is over: a state for quorum {entry.Epoch} was offered here"
                ),
                { IsRevoked: true } => Stale($"the state for {quorum} is no longer offered"),
                _ when entry.Source != request.Source => Stale(
                    $"the state for {quorum} is offered by {entry.Source} here, not by {request.Source}"
                ),
                _ => (entry.Read(), Status.DefaultSuccess),
            };
        }

        static (IEnumerable<StateChunk>?, Status) Stale(string reason) =>
            (null, new Status(StatusCode.FailedPrecondition, reason));
    }

    /// <summary>The offer of one training state. Transfers only touch the state while they copy a piece, so a slow receiver can't hold it.</summary>
    private sealed class Entry(string trialId, uint epoch, StateOffer offer) : IDisposable
    {
        private readonly Lock _reading = new();
        private volatile bool _isRevoked;

        public uint Epoch => epoch;

        public string Source => offer.Source;

        public bool IsRevoked => _isRevoked;

        /// <exception cref="IOException">The offer has ended.</exception>
        public IEnumerable<StateChunk> Read()
        {
            yield return new StateChunk { TotalBytes = offer.Bytes };
            using var pieces = offer.Pieces.GetEnumerator();
            while (CopyNext(pieces))
            {
                for (var start = 0; start < pieces.Current.Length; start += MaxChunkBytes)
                {
                    var data = pieces.Current.Slice(start, Math.Min(MaxChunkBytes, pieces.Current.Length - start));
                    yield return new StateChunk { Data = UnsafeByteOperations.UnsafeWrap(data) };
                }
            }
        }

        /// <summary>Ends the offer, and returns when no transfer reads the state any more.</summary>
        /// <exception cref="TimeoutException">A transfer still reads the state, so the state must not be changed.</exception>
        public void Dispose()
        {
            _isRevoked = true;
            if (!_reading.TryEnter(_revokeTimeout))
            {
                throw new TimeoutException(
                    $"A transfer of the state of {Source} for quorum {epoch} of {trialId} did not end within {_revokeTimeout.TotalSeconds:0.#} s of its cancellation."
                );
            }

            _reading.Exit();
        }

        private bool CopyNext(IEnumerator<ReadOnlyMemory<byte>> pieces)
        {
            lock (_reading)
            {
                return _isRevoked
                    ? throw new IOException($"{Source} no longer offers its state for quorum {epoch} of {trialId}")
                    : pieces.MoveNext();
            }
        }
    }
}
