namespace DivCo.Collectives.Exchange;

/// <summary>
/// Thrown if a peer of the quorum left, went silent or sent something invalid. The collective didn't complete on this rank,
/// and the communicator can't be used any more. The training state is unchanged, so a new quorum can continue from it.
/// </summary>
public sealed class PeerLostException : Exception
{
    public PeerLostException(int rank, string member, string message, Exception? innerException = null)
        : base(message, innerException)
    {
        Rank = rank;
        Member = member;
    }

    /// <summary>
    /// The lost peer's rank in the quorum. -1 if the peer sent its training state to a new worker, because such a sender has no rank.
    /// </summary>
    public int Rank { get; }

    /// <summary>The lost peer's device id.</summary>
    public string Member { get; }
}
