using System.Security.Cryptography;
using System.Text;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The messages that try a step. Only an audit may keep what it has computed. <c>divco/_child/handlers/checks.py</c> answers them.</summary>
public static class ChecksRole
{
    /// <summary>Describes the untrained weights that a rehearsal may change, such as the base of a LoRA.</summary>
    public sealed record ListOriginals : ChildRequest<ListedOriginals>;

    /// <summary>Lends a file with those weights for the rest of the child's life, so that it needs no copy of its own.</summary>
    /// <param name="IsEmpty">True if the child must write them first.</param>
    public sealed record LendOriginals(SafeFileHandle File, IReadOnlyList<TensorEntry> Entries, bool IsEmpty)
        : ChildRequest;

    /// <summary>Returns the sizes from which the server estimates a trial's main memory.</summary>
    public sealed record MeasureMemory : ChildRequest<ChildMemory>;

    /// <summary>Rehearses the first step, before the training.</summary>
    public sealed record Probe : ChildRequest<ProbeResult>;

    /// <summary>Rehearses a step on the child's shard.</summary>
    /// <param name="Step">Number of completed steps.</param>
    public sealed record Prove(int Step) : ChildRequest<StateProof>;

    /// <summary>Returns the proof of the step that has left the current state. Unlike <see cref="Prove"/>, it doesn't call the loop.</summary>
    public sealed record ProveTrained : ChildRequest<StateProof>;

    /// <summary>Like <see cref="Prove"/>, but also compares with a new child that has loaded this state.</summary>
    /// <param name="MayTrain">True if the child should keep the rehearsal as its next step, unless it finds something.</param>
    /// <param name="SpanFile">As in <see cref="TrainingRole.Train"/>. If it asks for the end, the child only rehearses the step once, and compares nothing.</param>
    public sealed record Audit(int Step, bool MayTrain, SafeFileHandle SpanFile) : ChildRequest<AuditResult>;

    /// <summary>Validates the current state although that isn't due, and undoes all that the validation changes. Shard 0 returns its metrics.</summary>
    /// <param name="Step">Number of completed steps.</param>
    public sealed record Validate(int Step) : ChildRequest<Dictionary<string, double>>;

    /// <summary>Computes one shard of a step, looks for a NaN or an infinity in the state, and undoes the step.</summary>
    /// <param name="Step">Number of steps that were complete before the one whose number and random numbers it gets.</param>
    /// <param name="Present">Number of completed steps.</param>
    /// <param name="Source">Like <paramref name="Step"/>, for the step whose batch it gets.</param>
    /// <param name="Places">The rows to take from that batch, in their order. Null for all.</param>
    /// <param name="Redraw">Above 0, selects other random numbers than the step's.</param>
    /// <param name="Seconds">The time limit for finding their origin. Null to leave that out, and to use the training's own kernels.</param>
    /// <param name="ChecksGradients">True to start without gradients, and to look at those that the step leaves for a later one.</param>
    public sealed record Examine(
        int Step,
        int Present,
        int Source,
        IReadOnlyList<int>? Places,
        int Redraw,
        double? Seconds,
        bool ChecksGradients
    ) : ChildRequest<ExaminedShard>;
}

public sealed record ListedOriginals(IReadOnlyList<TensorForm> Tensors, string Checksum);

/// <summary>The sizes of a child, in bytes.</summary>
/// <param name="Module">All weights and buffers. Of those that FSDP splits, only this shard's parts.</param>
/// <param name="Gradients">The gradients of all trained weights, or of this shard's parts of them, in float32.</param>
/// <param name="Own">The main memory of the child and its loaders.</param>
/// <param name="Inherited">The main memory that all children share with their fork server.</param>
public sealed record ChildMemory(long Module, long Gradients, long Own, long Inherited);

/// <summary>The checksums of a rehearsal.</summary>
/// <param name="State">That of the state after the step.</param>
public sealed record StateProof(string Rows, string State)
{
    /// <summary>Returns one proof for those of all shards.</summary>
    public static StateProof Combine(IReadOnlyList<StateProof> shards)
    {
        return shards is [var only] ? only : new(Hash(proof => proof.Rows), Hash(proof => proof.State));

        string Hash(Func<StateProof, string> part) =>
            Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(string.Join(' ', shards.Select(part)))));
    }
}

/// <param name="Proof">Null if the audit has failed. The state is intact even then.</param>
/// <param name="Failure">The reason why a new child would compute other bits. Null if it wouldn't.</param>
/// <param name="Carried">Null if this audit has found none.</param>
/// <param name="Record">The numbers of the step, if the child has trained it. Null if its state is the same as before.</param>
public sealed record AuditResult(StateProof? Proof, string? Failure, CarriedState? Carried, ChildRecord? Record);

/// <summary>The result of the first rehearsal of a step, from its initial weights.</summary>
/// <param name="Curves">Names of the returned values.</param>
/// <param name="Optimizers">Number of the loop's optimizers.</param>
/// <param name="FirstValidation">Number of completed steps at the first validation. Null if there is none, or if that's unknown.</param>
/// <param name="Summary">Lines that say how the step is trained.</param>
/// <param name="Warnings">Lines that say where that may differ from what its author expects.</param>
/// <param name="Weights">The tensors that a checkpoint's first file would have after the rehearsal.</param>
/// <param name="Optimizer">Those of its second file.</param>
public sealed record ProbeResult(
    IReadOnlyList<string> Curves,
    int Optimizers,
    int? FirstValidation,
    IReadOnlyList<string> Summary,
    IReadOnlyList<string> Warnings,
    StateProof Proof,
    IReadOnlyList<TensorForm> Weights,
    IReadOnlyList<TensorForm> Optimizer
);

/// <param name="Fault">Null if the shard is finite.</param>
/// <param name="Blocker">Null unless the user's code has raised an exception, or the time is up.</param>
/// <param name="FiniteCalls">Number of collectives before the shard first sent a NaN. The one with the fewest has spoiled the others.</param>
public sealed record ExaminedShard(ChildFinding? Fault, string? Blocker, int FiniteCalls);
