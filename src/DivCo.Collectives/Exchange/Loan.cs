namespace DivCo.Collectives.Exchange;

/// <summary>
/// Permission for other threads to read a rank's buffers during a collective, which saves a copy. The rank revokes it when the collective ends,
/// and may then free the buffers. So a thread may only read them while it holds a <see cref="Reading"/> that is allowed.
/// </summary>
/// <param name="lender">The rank whose buffers are read.</param>
internal sealed class Loan(int lender)
{
    private readonly object _gate = new();
    private int _readers;
    private bool _revoked;

    public int Lender => lender;

    /// <summary>Refuses new readers, and waits for the current ones. They never block: each only copies or adds one chunk.</summary>
    public void Revoke()
    {
        lock (_gate)
        {
            _revoked = true;
            while (_readers > 0)
            {
                Monitor.Wait(_gate);
            }
        }
    }

    private bool TryAddReader()
    {
        lock (_gate)
        {
            if (_revoked)
            {
                return false;
            }

            _readers++;
            return true;
        }
    }

    private void RemoveReader()
    {
        lock (_gate)
        {
            _readers--;
            if (_revoked)
            {
                Monitor.Pulse(_gate);
            }
        }
    }

    /// <summary>An attempt to read a buffer. If it's allowed, <see cref="Revoke"/> waits until it's disposed.</summary>
    /// <param name="loan">Null for a buffer that isn't lent, and can always be read.</param>
    public readonly struct Reading(Loan? loan) : IDisposable
    {
        public bool IsAllowed { get; } = loan?.TryAddReader() ?? true;

        public void Dispose()
        {
            if (IsAllowed)
            {
                loan?.RemoveReader();
            }
        }
    }
}
