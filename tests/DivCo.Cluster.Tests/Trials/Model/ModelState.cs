using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>
/// State of the whole simulation: the trial's record, the activations (running instances)
/// of its grain, the workers, all messages, and the past events that the invariants check.
/// </summary>
internal sealed class ModelState
{
    public required QuorumState Record { get; set; }

    public int Version { get; set; }

    public QuorumSource Checkpoint { get; set; } = QuorumSource.Beginning;

    public ulong Durable { get; set; }

    public required ModelActivation?[] Activations { get; set; }

    public required ModelWorker[] Workers { get; set; }

    public int Leased { get; set; }

    /// <summary>All messages ever sent. Each may arrive at any time, any number of times, or never.</summary>
    public SentMessage[] Messages { get; set; } = [];

    /// <summary>
    /// For each quorum epoch and worker, the number of updates for which the worker has
    /// sent its gradients. The gradients may still arrive after the worker has died.
    /// </summary>
    public byte[] Contributed { get; set; } = [];

    /// <summary>
    /// For each quorum epoch, what its first member started with: the history of its state, the number of updates, and a bit mask of the members.
    /// </summary>
    public (ulong Holds, int Updates, int Members)?[] Started { get; set; } = [];

    public int Crashes { get; set; }

    public int Failures { get; set; }

    public int Drains { get; set; }

    public int ActivationFaults { get; set; }

    /// <summary>Description of the invariant that this state violates. Null if it violates none.</summary>
    public string? Violation { get; set; }

    public ModelState Copy()
    {
        var copy = (ModelState)MemberwiseClone();
        copy.Activations = [.. Activations];
        copy.Workers = [.. Workers];
        return copy;
    }

    public int ContributedBy(uint epoch, int worker)
    {
        var at = (int)epoch * Workers.Length + worker;
        return at < Contributed.Length ? Contributed[at] : 0;
    }

    public void Contribute(uint epoch, int worker, int updates)
    {
        var at = (int)epoch * Workers.Length + worker;
        var next = new byte[Math.Max(Contributed.Length, ((int)epoch + 1) * Workers.Length)];
        Contributed.CopyTo(next, 0);
        next[at] = (byte)Math.Max(next[at], updates);
        Contributed = next;
    }
}

/// <summary>A command that was sent to a worker.</summary>
/// <param name="Key">Identifies the message. Sending the same command again adds no second message.</param>
internal readonly record struct SentMessage(QuorumCommand Command, ulong Key);

/// <summary>An activation of the trial's grain, with its own copy of the record and the reports that it received.</summary>
/// <param name="Incarnations">For each device, how often its process has restarted, as far as this activation knows.</param>
/// <param name="Older">For each worker, the report before the newest one. It may arrive again, after the newest one.</param>
internal sealed record ModelActivation(
    QuorumState State,
    int Version,
    QuorumReport?[] Reports,
    QuorumReport?[] Older,
    int[] Incarnations
);
