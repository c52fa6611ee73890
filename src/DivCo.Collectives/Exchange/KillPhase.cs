namespace DivCo.Collectives.Exchange;

/// <summary>The points of an update (one optimizer step) at which a process can be killed.</summary>
public enum KillPhase
{
    /// <summary>The rank has computed its gradients, but hasn't sent any.</summary>
    BeforeSend,

    /// <summary>
    /// The rank has received the first part of a peer's gradients, or of the sum. After the kill, some ranks may finish the
    /// update while others can't.
    /// </summary>
    AfterFirstChunk,

    /// <summary>The rank has applied the update to its weights, but hasn't reported it yet.</summary>
    AfterCommit,
}
