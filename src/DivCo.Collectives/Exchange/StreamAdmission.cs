using DivCo.Collectives.Exchange.V1;

namespace DivCo.Collectives.Exchange;

/// <summary>Decides whether a peer's stream may deliver messages to a rank of this process.</summary>
internal static class StreamAdmission
{
    /// <param name="hello">The stream's first message.</param>
    /// <param name="newest">The newest quorum of the trial that a rank of this process has joined. Null if there is none.</param>
    /// <param name="state">Returns the state of a rank's mailbox in <paramref name="newest"/>.</param>
    public static (Admission Admission, string Reason) Decide(
        PeerMessage hello,
        Quorum? newest,
        Func<int, MailboxState> state
    )
    {
        if (hello.Kind != MessageKind.Hello || hello.TrialId.Length == 0)
        {
            return (
                Admission.Invalid,
                $"expected Hello with a trial as the stream's first message, found {hello.Kind} with trial '{hello.TrialId}'"
            );
        }

        if (hello.Connection is < 0 or >= ConnectionCount.Max)
        {
            return (
                Admission.Invalid,
                $"expected a connection from 0 to {ConnectionCount.Max - 1}, found {hello.Connection}"
            );
        }

        if (newest is null || hello.Epoch > newest.Epoch)
        {
            return (Admission.Park, $"no rank has joined quorum {hello.Epoch} of {hello.TrialId} here yet");
        }

        if (hello.Epoch < newest.Epoch)
        {
            return (Admission.Stale, $"quorum {hello.Epoch} of {hello.TrialId} is over: this process is in {newest}");
        }

        if (hello.QuorumHash != newest.Hash)
        {
            return (
                Admission.Stale,
                $"{newest} has hash {newest.Hash:x16} here, not {hello.QuorumHash:x16}: its members or addresses differ"
            );
        }

        if (
            hello.ToRank < 0
            || hello.ToRank >= newest.Size
            || hello.FromRank < 0
            || hello.FromRank >= newest.Size
            || hello.FromRank == hello.ToRank
        )
        {
            return (
                Admission.Invalid,
                $"{newest} has {newest.Size} ranks and can't have a stream from rank {hello.FromRank} to rank {hello.ToRank}"
            );
        }

        return state(hello.ToRank) switch
        {
            MailboxState.Open => (Admission.Admit, ""),
            MailboxState.Closed => (Admission.Stale, $"rank {hello.ToRank} has left {newest}"),
            MailboxState.Awaited => (Admission.Park, $"rank {hello.ToRank} has not joined {newest} yet"),
        };
    }
}
