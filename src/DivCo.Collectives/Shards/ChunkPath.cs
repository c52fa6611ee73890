using System.Collections.ObjectModel;

namespace DivCo.Collectives.Shards;

/// <summary>
/// One rank's place on the way of one chunk of an all-reduce. The rank adds its sources' sums to its own, and sends that to its target. The total
/// returns the same way. In each group of ranks, one <i>collector</i> adds up the group's sums, and only the collector talks to the chunk's owner.
/// </summary>
/// <param name="Target">Null if this rank is the owner.</param>
/// <param name="Sources">The nodes of the reduction tree that each source sends. Empty for a source without shards.</param>
internal sealed record ChunkPath(int? Target, IReadOnlyDictionary<int, TreeNode[]> Sources)
{
    /// <summary>Returns a rank's path for each chunk.</summary>
    /// <param name="groups">The ranks that take part, in the order of their shards. Those of one group can read each other's memory.</param>
    /// <param name="shards">The shards of each of these ranks.</param>
    public static ChunkPath[] ForRank(int rank, int[][] groups, IReadOnlyDictionary<int, ShardRange> shards, int chunks)
    {
        int[] ranks = [.. groups.SelectMany(group => group)];
        var ownGroup = groups.Single(group => group.Contains(rank));
        var neighbours = ownGroup
            .Where(other => other != rank)
            .ToDictionary(other => other, other => ReductionTree.Decompose(shards[other]));
        var otherGroups = groups
            .Where(group => group != ownGroup)
            .ToDictionary(
                group => group,
                group => ReductionTree.Decompose(shards[group[0]].Start, shards[group[^1]].End)
            );
        return [.. Enumerable.Range(0, chunks).Select(ForChunk)];

        ChunkPath ForChunk(int chunk)
        {
            var owner = ranks[chunk % ranks.Length];
            var collector = ownGroup.Contains(owner) ? owner : CollectorOf(ownGroup, chunk);
            if (rank != collector)
            {
                return new(collector, ReadOnlyDictionary<int, TreeNode[]>.Empty);
            }

            if (rank != owner)
            {
                return new(owner, neighbours);
            }

            Dictionary<int, TreeNode[]> sources = new(neighbours);
            foreach (var (group, nodes) in otherGroups)
            {
                sources.Add(CollectorOf(group, chunk), nodes);
            }

            return new(Target: null, sources);
        }
    }

    /// <summary>Returns the collector of a group that doesn't have the chunk's owner. The ranks take turns, so that they share the work.</summary>
    private static int CollectorOf(int[] group, int chunk) => group[chunk % group.Length];
}
