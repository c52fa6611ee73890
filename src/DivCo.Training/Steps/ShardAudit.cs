using System.Numerics;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Steps;

/// <summary>
/// Audits an update before it's applied to the weights. Each selected shard is computed again by a second rank. A part of each sum over shards is
/// also added up again by a second rank. All ranks receive the hashes of the original and the repeated results, so they reach the same verdict.
/// </summary>
/// <param name="hardwareClass">The hardware class of the trial's devices. Devices of one class should compute equal results, bit for bit.</param>
/// <param name="firstBucket">Number of the audit's first collective within an update. Lower numbers belong to the update's own collectives.</param>
internal sealed class ShardAudit(
    AuditSampler draw,
    GanUpdate update,
    ShardGrid grid,
    Communicator communicator,
    SliceRows rows,
    string hardwareClass,
    int firstBucket
)
{
    private int _bucket;

    /// <summary>Returns the shards that are audited in an update.</summary>
    public HashSet<int> SelectShards(long number) =>
        [
            .. Enumerable
                .Range(0, grid.Count)
                .Where(shard => update.Includes(grid, shard) && draw.Selects(number, shard)),
        ];

    /// <summary>Compares the original results with the repeated ones, and throws if any differ.</summary>
    /// <param name="ownHashes">The hash of each audited shard of this rank.</param>
    /// <param name="recompute">
    /// Computes a shard, which may belong to another rank, from the start and returns its hash. Called only after this rank has received the feature
    /// vectors that the shard's loss needs.
    /// </param>
    /// <param name="length">Number of elements in the buffer that is summed over shards.</param>
    /// <param name="sums">
    /// Returns the parts of the update's sums to audit. The argument is the index of an element of the summed gradient. It selects the part of the
    /// gradient that contains this element.
    /// </param>
    /// <exception cref="AuditException">Hashes differ.</exception>
    /// <exception cref="PeerLostException">Another rank left, stopped responding, or sent something invalid.</exception>
    public void Check(
        long number,
        HashSet<int> drawn,
        IReadOnlyDictionary<int, byte[]> ownHashes,
        Func<int, byte[]> recompute,
        int length,
        Func<int, IEnumerable<AuditedSum>> sums
    )
    {
        _bucket = firstBucket;
        Subject[] subjects =
        [
            .. drawn
                .Order()
                .Select(shard => new Subject(
                    $"shard {shard}",
                    shard,
                    null,
                    CreatePanel(
                        ShardRanges.OwnerOf(grid.Count, communicator.Size, shard),
                        draw.DrawAuditorSeed(number, shard)
                    )
                )),
            .. sums(draw.DrawElementIndex(number, length))
                .Select(sum => new Subject(sum.Name, null, sum, CreatePanel(sum.Owner, draw.DrawAuditorSeed(number)))),
        ];

        // 1. For each audited shard or sum, collect two hashes: from the rank that computed it, and from the rank that computed it again.
        Claim[] claims =
        [
            .. subjects.SelectMany(subject =>
                new[]
                {
                    new Claim(subject, subject.Panel.Owner, false),
                    new Claim(subject, subject.Panel.Auditor, true),
                }
            ),
        ];
        var votes = Vote(number, claims, ownHashes, recompute);
        var disputed = votes.FirstOrDefault(ofSubject => ofSubject.DistinctBy(vote => vote.Sha256).Count() > 1);
        if (disputed is null)
        {
            return;
        }

        // 2. If the two hashes differ, let the tiebreakers compute this shard or sum once more. If several shards or sums have different hashes, only
        // the first one is decided.
        var subject = disputed.Key;
        Claim[] tiebreakers = [.. subject.Panel.Tiebreakers.Select(rank => new Claim(subject, rank, true))];
        AuditVote[] all = [.. disputed, .. Vote(number, tiebreakers, ownHashes, recompute)[subject]];
        var verdict = AuditVerdict.Decide(all, hardwareClass);
        throw new AuditException(
            number,
            subject.Shard,
            verdict.Member,
            all,
            $"Audit of update {number}, {subject.Name}: {verdict.Reason}. Votes: {string.Join(", ", all.Select(vote => $"{vote.Member} {vote.Sha256}"))}. "
                + "The update wasn't applied."
        );
    }

    private AuditPanel CreatePanel(int owner, ulong turn) => AuditPanel.Create(owner, communicator.Size, turn);

    /// <summary>
    /// Computes the hashes that this rank must submit, and exchanges them with all ranks. Returns the votes for each audited shard or sum, in the
    /// order of <paramref name="claims"/>.
    /// </summary>
    private ILookup<Subject, AuditVote> Vote(
        long number,
        IReadOnlyList<Claim> claims,
        IReadOnlyDictionary<int, byte[]> ownHashes,
        Func<int, byte[]> recompute
    )
    {
        // 1. A shard's loss needs the feature vectors of its whole slice of the batch. Auditors that hold no shard of the slice don't have them yet,
        // so send them.
        var readers = claims
            .Where(NeedsRows)
            .ToLookup(claim => grid.SliceOf(claim.Subject.Shard!.Value), claim => claim.Rank);
        if (readers.Count > 0)
        {
            rows.Send(Next(number), readers);
        }

        // 2. Repeat the sums before the shards. Each sum needs all ranks, and they shouldn't have to wait for a rank that is still recomputing a
        // shard.
        var sums = claims
            .Select(claim => claim.Again ? claim.Subject.Sum?.SumAgain(Next(number), claim.Rank) : null)
            .ToArray();
        var own = new List<byte>();
        foreach (var (claim, sumAgain) in claims.Zip(sums))
        {
            if (claim.Rank == communicator.Rank)
            {
                own.AddRange(HashOf(claim, sumAgain));
            }
        }

        // 3. Exchange all hashes in one call. Each rank sends its hashes in the order of its claims.
        var records = communicator.GatherRecords(Next(number), own.ToArray(), rank =>
            claims.Count(claim => claim.Rank == rank) * SHA256.HashSizeInBytes
        );
        var read = new int[communicator.Size];
        return claims.ToLookup(
            claim => claim.Subject,
            claim => new AuditVote(
                communicator.Quorum.Members[claim.Rank],
                Convert.ToHexStringLower(
                    records[claim.Rank],
                    read[claim.Rank]++ * SHA256.HashSizeInBytes,
                    SHA256.HashSizeInBytes
                )
            )
        );

        byte[] HashOf(Claim claim, byte[]? sumAgain)
        {
            if (claim.Subject.Sum is { } sum)
            {
                return sumAgain ?? sum.Hash();
            }

            var shard = claim.Subject.Shard!.Value;
            return claim.Again ? recompute(shard) : ownHashes[shard];
        }
    }

    private bool NeedsRows(Claim claim)
    {
        if (
            !claim.Again
            || claim.Subject.Shard is not { } shard
            || grid.Negatives == 1
            || update.RowsLength(shard) == 0
        )
        {
            return false;
        }

        var held = ShardRanges.For(grid.Count, communicator.Size, claim.Rank);
        var slice = grid.Slice(grid.SliceOf(shard));
        return held.Count == 0 || held.End <= slice.Start || held.Start >= slice.End;
    }

    private Operation Next(long number) => new(number, _bucket++);

    /// <summary>The shard or sum that is audited.</summary>
    private sealed record Subject(string Name, int? Shard, AuditedSum? Sum, AuditPanel Panel);

    /// <summary>A result whose hash a rank must submit as its vote.</summary>
    /// <param name="Again">True if the rank computes the result again; false for the result that went into the update.</param>
    private readonly record struct Claim(Subject Subject, int Rank, bool Again);
}

/// <summary>A part of a sum over shards that one rank computed for all ranks.</summary>
/// <param name="Name">The name, as shown to users.</param>
/// <param name="Owner">The rank that computed the part.</param>
/// <param name="Hash">Returns the SHA-256 of the part as this rank received it.</param>
/// <param name="SumAgain">
/// Adds up the part again on the given rank. All ranks must call this function, because each rank contributes its shards. On the given rank, it
/// returns the hash of the new result. On all other ranks, it returns null.
/// </param>
internal sealed record AuditedSum(string Name, int Owner, Func<byte[]> Hash, Func<Operation, int, byte[]?> SumAgain)
{
    /// <param name="stack">The shards of this rank.</param>
    /// <param name="element">Index of an element. The chunk of the sum that contains this element is audited.</param>
    /// <param name="sum">The result of the all-reduce.</param>
    public static AuditedSum Create<T>(
        Communicator communicator,
        ShardStack<T> stack,
        int totalShards,
        int element,
        ReadOnlyMemory<T> sum,
        string name
    )
        where T : unmanaged, INumber<T>
    {
        var chunk = communicator.ChunkAt<T>(stack.Length, element);
        return new AuditedSum(
            $"the sum of {name}, elements {chunk.Start} to {chunk.Start + chunk.Length - 1}",
            chunk.Owner,
            () => HashOf(sum.Span.Slice(chunk.Start, chunk.Length)),
            (operation, root) =>
                communicator.Reduce(operation, stack, totalShards, chunk, root) is { } again ? HashOf<T>(again) : null
        );
    }

    private static byte[] HashOf<T>(ReadOnlySpan<T> values)
        where T : unmanaged => SHA256.HashData(MemoryMarshal.AsBytes(values));
}

/// <summary>
/// Computes the SHA-256 hash of everything that a shard contributes to an update: its sums for the loss, its feature vectors, and its tensor in the
/// layout of <see cref="GradientLayout"/>.
/// </summary>
internal static class ShardHash
{
    public static byte[] Compute(ShardOutput output, Tensor gradient)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        if (output.Statistics is { } statistics)
        {
            hash.AppendData(MemoryMarshal.AsBytes(ComputeDevice.Read<double>(statistics).AsSpan()));
        }

        if (output.Rows is { } rows)
        {
            hash.AppendData(MemoryMarshal.AsBytes(ComputeDevice.Read<float>(rows).AsSpan()));
        }

        hash.AppendData(MemoryMarshal.AsBytes(ComputeDevice.Read<float>(gradient).AsSpan()));
        return hash.GetHashAndReset();
    }
}
