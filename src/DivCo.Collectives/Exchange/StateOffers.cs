namespace DivCo.Collectives.Exchange;

/// <summary>
/// The training states that workers of this process offer to new workers, at most one for each trial. Also keeps track of the running transfers.
/// </summary>
internal sealed class StateOffers
{
    private static readonly TimeSpan _revokeTimeout = TimeSpan.FromSeconds(10);

    private readonly Lock _gate = new();
    private RecentTrials<Entry> _newest = CreateCache(256);
    private int _running;

    /// <summary>Maximum number of concurrent transfers.</summary>
    public int MaxTransfers { get; set; } = 4;

    /// <summary>Number of trials whose newest offer is remembered. Must be set before the first offer.</summary>
    public int RememberedTrials
    {
        set => _newest = CreateCache(value);
    }

    /// <summary>A transfer fails if its receiver reads nothing for this long.</summary>
    public TimeSpan StallTimeout { get; set; } = TimeSpan.FromSeconds(60);

    /// <exception cref="InvalidOperationException">
    /// This process has already offered a state for this quorum of the trial, or for a later one.
    /// </exception>
    public IDisposable Offer(string trialId, uint epoch, StateOffer offer)
    {
        var entry = new Entry(this, trialId, epoch, offer);
        lock (_gate)
        {
            if (_newest.Get(trialId) is { } before && before.Epoch >= epoch)
            {
                throw new InvalidOperationException(
                    $"Can't offer a state for quorum {epoch} of {trialId}: {before.Offer.Source} already offered one for quorum {before.Epoch}."
                );
            }

            _newest.Set(trialId, entry);
        }

        return entry;
    }

    /// <summary>Starts a transfer, or returns the reason why it's refused.</summary>
    public (StateAdmission Admission, string Reason, StateTransfer? Reading) Open(
        string trialId,
        uint epoch,
        string source,
        uint? newestJoined
    )
    {
        lock (_gate)
        {
            var entry = _newest.Get(trialId);
            var (admission, reason) = Decide(trialId, epoch, source, entry, newestJoined);
            if (admission != StateAdmission.Admit)
            {
                return (admission, reason, null);
            }

            _running++;
            return (admission, reason, entry!.Open());
        }
    }

    private static RecentTrials<Entry> CreateCache(int trials) => new(trials, entry => !entry.IsRevoked);

    private (StateAdmission Admission, string Reason) Decide(
        string trialId,
        uint epoch,
        string source,
        Entry? entry,
        uint? newestJoined
    )
    {
        if (entry is not null && entry.Epoch > epoch)
        {
            return (
                StateAdmission.Stale,
                $"quorum {epoch} of {trialId} is over: a state for quorum {entry.Epoch} was offered here"
            );
        }

        if (entry is not { } offered || offered.Epoch < epoch)
        {
            return newestJoined >= epoch
                ? (
                    StateAdmission.Stale,
                    $"quorum {epoch} of {trialId} has already started: this process trains in quorum {newestJoined}"
                )
                : (StateAdmission.Unknown, $"no state for quorum {epoch} of {trialId} is offered here yet");
        }

        if (offered.IsRevoked)
        {
            return (StateAdmission.Stale, $"the state for quorum {epoch} of {trialId} is no longer offered");
        }

        if (offered.Offer.Source != source)
        {
            return (
                StateAdmission.Stale,
                $"the state for quorum {epoch} of {trialId} is offered by {offered.Offer.Source} here, not by {source}"
            );
        }

        return _running < MaxTransfers
            ? (StateAdmission.Admit, "")
            : (StateAdmission.Busy, $"this process is already sending {MaxTransfers} states");
    }

    /// <summary>The offer of one training state. Disposing this object ends the offer.</summary>
    private sealed class Entry(StateOffers offers, string trialId, uint epoch, StateOffer offer) : IDisposable
    {
        private readonly HashSet<StateTransfer> _readings = [];

        public uint Epoch => epoch;

        public StateOffer Offer => offer;

        public bool IsRevoked { get; private set; }

        public StateTransfer Open()
        {
            var reading = new StateTransfer(offer, offers.StallTimeout, Close);
            _readings.Add(reading);
            reading.Start();
            return reading;
        }

        /// <summary>Ends the offer, and returns when no transfer reads the state any more.</summary>
        /// <exception cref="TimeoutException">
        /// A transfer didn't stop in time. It might still read the state, so the state must not be changed.
        /// </exception>
        public void Dispose()
        {
            StateTransfer[] readings;
            lock (offers._gate)
            {
                IsRevoked = true;
                readings = [.. _readings];
            }

            var revoked = new IOException($"{offer.Source} no longer offers its state for quorum {epoch} of {trialId}");
            foreach (var reading in readings)
            {
                reading.Cancel(revoked);
            }

            if (!readings.All(reading => reading.WaitForExit(_revokeTimeout)))
            {
                throw new TimeoutException(
                    $"A transfer of the state of {offer.Source} for quorum {epoch} of {trialId} did not end within {_revokeTimeout.TotalSeconds:0.#} s of its cancellation."
                );
            }
        }

        private void Close(StateTransfer reading)
        {
            lock (offers._gate)
            {
                _readings.Remove(reading);
                offers._running--;
            }
        }
    }
}

/// <summary>The answer to a worker that requests a training state.</summary>
internal enum StateAdmission
{
    Admit,

    /// <summary>The state isn't offered yet.</summary>
    Unknown,

    /// <summary>The state belongs to an outdated quorum, or is no longer offered.</summary>
    Stale,

    /// <summary>Too many transfers are running.</summary>
    Busy,
}

/// <summary>A worker's training state, which new workers can copy. It doesn't change until the offer ends.</summary>
/// <param name="Source">Device id of the worker.</param>
/// <param name="Bytes">Number of bytes that <paramref name="Write"/> writes.</param>
/// <param name="Updates">Number of updates (optimizer steps) that the state includes.</param>
/// <param name="Sha256">
/// SHA-256 of the state, in hexadecimal digits. The transfer doesn't verify this hash, because only the receiver knows which bytes were hashed.
/// </param>
/// <param name="Write">
/// Writes the state. Each transfer calls this function on a thread of its own, so several calls may run at once. The stream blocks while the receiver
/// is slow, and throws when the transfer has ended.
/// </param>
public sealed record StateOffer(string Source, long Bytes, long Updates, string Sha256, Action<Stream> Write);
