using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Training.Children;

namespace DivCo.Training.Python;

/// <summary>The exchange of an update's changes to the state of each shard. Only children understand these bytes, which always travel over gRPC.</summary>
internal static class ShardChanges
{
    /// <summary>The limit for one rank and one update.</summary>
    public const long MaxBytes = 4L << 30;

    public const int PieceBytes = 4 << 20;

    /// <summary>Sends the start of a file to all ranks, and appends their bytes to it. Sends nothing if no rank has changes.</summary>
    /// <param name="lengths">The number of bytes that each rank has.</param>
    /// <param name="next">Returns the position of the next collective.</param>
    /// <returns>The offset for each other rank that has changes.</returns>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public static long[] Exchange(SharedFile file, long[] lengths, Communicator communicator, Func<Operation> next)
    {
        var senders = new List<(int Rank, long Offset)>();
        var end = lengths[communicator.Rank];
        for (var rank = 0; rank < lengths.Length; rank++)
        {
            if (rank != communicator.Rank && lengths[rank] > 0)
            {
                senders.Add((rank, end));
                end += lengths[rank];
            }
        }

        for (long done = 0; done < lengths.Max(); done += PieceBytes)
        {
            var sizes = Array.ConvertAll(lengths, length => (int)Math.Clamp(length - done, 0, PieceBytes));

            // With an empty record, a rank would let the others run ahead and fill its memory.
            int LengthOf(int rank) => Math.Max(sizes[rank], 1);
            var own = new byte[LengthOf(communicator.Rank)];
            file.Read(done, own.AsSpan(0, sizes[communicator.Rank]));
            var pieces = communicator.GatherRecords(next(), own, LengthOf);
            foreach (var (rank, offset) in senders)
            {
                file.Write(offset + done, pieces[rank].AsSpan(0, sizes[rank]));
            }
        }

        return [.. senders.Select(sender => sender.Offset)];
    }
}
