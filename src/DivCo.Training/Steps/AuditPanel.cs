using DivCo.Training.Torch;

namespace DivCo.Training.Steps;

/// <summary>The ranks that compute and check one audited result.</summary>
/// <param name="Owner">The rank whose result goes into the update.</param>
/// <param name="Auditor">The rank that computes the result again. It differs from the owner, unless there is only one rank.</param>
/// <param name="Tiebreakers">
/// The ranks that compute the result if owner and auditor disagree: a third rank or, if there are only two ranks, owner and auditor once more.
/// </param>
internal sealed record AuditPanel(int Owner, int Auditor, IReadOnlyList<int> Tiebreakers)
{
    /// <param name="turn">Random number that selects auditor and tiebreakers. Over time, every rank audits every other rank.</param>
    public static AuditPanel Create(int owner, int workers, ulong turn)
    {
        if (workers == 1)
        {
            return new AuditPanel(owner, owner, [owner]);
        }

        var others = (ulong)workers - 1;
        var auditor = Other(turn % others);
        return new AuditPanel(owner, auditor, workers == 2 ? [owner, auditor] : [Other((turn + 1) % others)]);

        int Other(ulong place) => (int)(((ulong)owner + 1 + place) % (ulong)workers);
    }
}

/// <summary>
/// Thrown if devices computed different bits from the same input. All ranks throw it with the same message and votes. No rank has applied the update
/// to its weights, so the update can be repeated without the outvoted device.
/// </summary>
public sealed class AuditException : Exception
{
    internal AuditException(long update, int? shard, string? member, IReadOnlyList<AuditVote> votes, string message)
        : base(message) => (Update, Shard, Member, Votes) = (update, shard, member, votes);

    /// <summary>The number of the update in the trial, counted from 0. All earlier updates have been applied to the weights.</summary>
    public long Update { get; }

    /// <summary>The shard with different results. Null if the devices disagree about a sum over shards, which one device computes for all.</summary>
    public int? Shard { get; }

    /// <summary>The id of the outvoted device. Null if the votes don't show which one is faulty; the message says why.</summary>
    public string? Member { get; }

    /// <summary>
    /// The first vote is from the device whose result the update uses. The others are from the devices that repeated the computation.
    /// </summary>
    public IReadOnlyList<AuditVote> Votes { get; }
}

/// <summary>The hash of one device's result. Devices with equal hashes agree.</summary>
/// <param name="Member">The device's id.</param>
/// <param name="Sha256">SHA-256 of all bits of the result, as 64 lower-case hexadecimal digits.</param>
public sealed record AuditVote(string Member, string Sha256);

/// <summary>The conclusion from differing votes.</summary>
/// <param name="Member">The outvoted device. Null if the votes don't show which one is faulty.</param>
/// <param name="Reason">The reason, as shown to users.</param>
internal sealed record AuditVerdict(string? Member, string Reason)
{
    /// <param name="votes">The votes of owner, auditor and tiebreakers. At least two of them differ.</param>
    /// <param name="hardwareClass">The hardware class of the trial's devices. Devices of one class should compute equal results, bit for bit.</param>
    public static AuditVerdict Decide(IReadOnlyList<AuditVote> votes, string hardwareClass)
    {
        // 1. More than half of the votes agree, and a single device differs: it is outvoted.
        var largest = votes.GroupBy(vote => vote.Sha256).MaxBy(group => group.Count())!;
        var others = votes.Where(vote => vote.Sha256 != largest.Key).Select(vote => vote.Member).Distinct().ToArray();
        if (largest.Count() * 2 > votes.Count && others is [var outvoted])
        {
            return new AuditVerdict(
                outvoted,
                $"{outvoted} is outvoted, {largest.Count()} to {votes.Count - largest.Count()}"
            );
        }

        // 2. There are two devices. One of them returned different results for the same input, so it's faulty. The other device returned the same
        // result each time.
        var byMember = votes.GroupBy(vote => vote.Member, vote => vote.Sha256).ToArray();
        var inconsistent = byMember
            .Where(hashes => hashes.Distinct().Count() > 1)
            .Select(hashes => hashes.Key)
            .ToArray();
        if (inconsistent is [var faulty] && byMember.Length > 1)
        {
            return new AuditVerdict(
                faulty,
                $"{faulty} returned different results for the same input, {byMember.Single(hashes => hashes.Key != faulty).Key} didn't"
            );
        }

        // 3. The votes are inconclusive.
        return new AuditVerdict(
            null,
            inconsistent.Length == 0 && byMember.Length == 2
                ? $"can't tell which device is faulty: {byMember[0].Key} and {byMember[1].Key} each repeat their own result; "
                    + "only a third worker could decide"
                : $"can't tell which device is faulty: no majority among {votes.Count} results; devices of class \"{hardwareClass}\" are non-deterministic"
        );
    }
}

/// <summary>
/// Selects the shards to audit, and the part of the summed gradient to audit. The random choice depends only on the trial's seed and the update. So
/// all ranks make the same choice without communicating, and the choice doesn't depend on the number of ranks.
/// </summary>
internal sealed class AuditSampler(ulong seed, double rate)
{
    private const uint ShardIndex = 0,
        SumIndex = 1;
    private const uint DrawElement = 0,
        TurnElement = 1;

    private readonly PhiloxStream _stream = new(seed, StreamPurpose.Audit);

    /// <summary>Creates the sampler of a trial. Null if the rate is 0, because then nothing is audited.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The rate is not in [0, 1].</exception>
    public static AuditSampler? Create(ulong seed, double rate) =>
        rate switch
        {
            0 => null,
            > 0 and <= 1 => new AuditSampler(seed, rate),
            _ => throw new ArgumentOutOfRangeException(nameof(rate), rate, "audit: must be between 0 and 1."),
        };

    /// <summary>Returns true if a shard is audited in this update.</summary>
    public bool Selects(long update, int shard) =>
        PhiloxStream.ToUniform(_stream.Bits(Time(update), (uint)shard, ShardIndex, DrawElement)) < rate;

    /// <summary>Returns the random number with which <see cref="AuditPanel.Create"/> selects the auditor of a shard.</summary>
    public ulong DrawAuditorSeed(long update, int shard) =>
        _stream.Bits(Time(update), (uint)shard, ShardIndex, TurnElement);

    /// <summary>
    /// Returns the index of a random element in the tensor that is summed over shards. The audit checks the part of the sum that contains this
    /// element.
    /// </summary>
    public int DrawElementIndex(long update, int length) =>
        (int)(PhiloxStream.ToUniform(_stream.Bits(Time(update), 0, SumIndex, DrawElement)) * length);

    /// <summary>Returns the random number with which <see cref="AuditPanel.Create"/> selects the auditor of the sums.</summary>
    public ulong DrawAuditorSeed(long update) => _stream.Bits(Time(update), 0, SumIndex, TurnElement);

    private static uint Time(long update) => checked((uint)update);
}
