using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// The workers that train a trial together during one quorum epoch. A new epoch begins when a worker joins, leaves or
/// fails. A member's rank is its index in <see cref="Members"/>, so all members know all ranks without communicating.
/// </summary>
public sealed record Quorum
{
    /// <param name="trialId">Id of the trial, such as <c>fashion-demo/0</c>.</param>
    /// <param name="epoch">Number of the quorum epoch. Later epochs have higher numbers.</param>
    /// <param name="members">Device ids of the workers, in ordinal order and without duplicates.</param>
    /// <param name="addresses">The exchange address of each member's process, in the same order.</param>
    /// <exception cref="ArgumentException">The members aren't sorted and distinct, or addresses are missing or not absolute.</exception>
    public Quorum(string trialId, uint epoch, IReadOnlyList<string> members, IReadOnlyList<Uri> addresses)
    {
        ArgumentException.ThrowIfNullOrEmpty(trialId);
        if (members.Count == 0 || members.Any(string.IsNullOrEmpty))
        {
            throw new ArgumentException(
                "members: a quorum needs at least one member, each with an id.",
                nameof(members)
            );
        }

        for (var rank = 1; rank < members.Count; rank++)
        {
            if (string.CompareOrdinal(members[rank - 1], members[rank]) >= 0)
            {
                throw new ArgumentException(
                    $"members: '{members[rank]}' follows '{members[rank - 1]}'; ids must be distinct and in ordinal order.",
                    nameof(members)
                );
            }
        }

        if (addresses.Count != members.Count || addresses.Any(a => a is null || !a.IsAbsoluteUri))
        {
            throw new ArgumentException(
                $"addresses: found {addresses.Count} for {members.Count} members; each member needs one absolute address.",
                nameof(addresses)
            );
        }

        TrialId = trialId;
        Epoch = epoch;
        Members = [.. members];
        Addresses = [.. addresses];
        Hash = ComputeHash();
    }

    public string TrialId { get; }

    public uint Epoch { get; }

    public IReadOnlyList<string> Members { get; }

    public IReadOnlyList<Uri> Addresses { get; }

    /// <summary>Number of ranks.</summary>
    public int Size => Members.Count;

    /// <summary>Identifies the quorum: the first 8 bytes of the SHA-256 of all its fields.</summary>
    public ulong Hash { get; }

    /// <summary>
    /// Divides ranks into groups that follow each other in one process. A device's id starts with its server's name, so each server is one group.
    /// </summary>
    public int[][] GroupByProcess(IEnumerable<int> ranks)
    {
        List<List<int>> groups = [];
        foreach (var rank in ranks)
        {
            if (groups.Count == 0 || Addresses[rank] != Addresses[groups[^1][0]])
            {
                groups.Add([]);
            }

            groups[^1].Add(rank);
        }

        return [.. groups.Select(group => group.ToArray())];
    }

    public bool Equals(Quorum? other) =>
        other is not null && Hash == other.Hash && Epoch == other.Epoch && TrialId == other.TrialId;

    public override int GetHashCode() => Hash.GetHashCode();

    public override string ToString() => $"quorum {Epoch} of {TrialId}";

    private ulong ComputeHash()
    {
        // Separate the fields by newlines. No field contains a newline itself: addresses are URIs, and all other texts are escaped.
        var text = new StringBuilder();
        text.Append(Uri.EscapeDataString(TrialId)).Append('\n').Append(Epoch).Append('\n');
        for (var rank = 0; rank < Members.Count; rank++)
        {
            text.Append(Uri.EscapeDataString(Members[rank]))
                .Append(' ')
                .Append(Addresses[rank].AbsoluteUri)
                .Append('\n');
        }

        return BinaryPrimitives.ReadUInt64BigEndian(SHA256.HashData(Encoding.UTF8.GetBytes(text.ToString())));
    }
}
