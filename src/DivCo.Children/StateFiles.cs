using System.Buffers.Binary;
using DivCo.Engine.Checkpoints;

namespace DivCo.Children;

/// <summary>
/// The state of a user's step as the two files of a checkpoint, in memory. Their lengths vary, because optimizers create their state late. Workers
/// send each other both lengths, and then both files.
/// </summary>
public sealed record StateFiles(TensorFile Weights, TensorFile Optimizer) : IShareable<StateFiles>
{
    /// <summary>Number of bytes that <see cref="Encode"/> returns.</summary>
    public long Bytes => (2 * sizeof(long)) + Weights.Bytes + Optimizer.Bytes;

    public bool IsDisposed => Weights.IsDisposed;

    public StateEntries Entries => new(Weights.Entries, Optimizer.Entries);

    /// <summary>Copies the files of a checkpoint, and verifies every byte.</summary>
    /// <exception cref="CheckpointException">A file is missing or damaged.</exception>
    public static StateFiles Read(string folder, CheckpointManifest manifest) =>
        Create(
            () => TensorFile.Read(folder, CheckpointReader.WeightsFile, manifest),
            () => TensorFile.Read(folder, CheckpointReader.OptimizerFile, manifest)
        );

    /// <summary>Verifies the files of a checkpoint, and copies them unless another worker has them.</summary>
    /// <exception cref="CheckpointException">A file is missing or damaged.</exception>
    public static StateFiles Read(string folder, CheckpointManifest manifest, SharedCopies copies)
    {
        var updates = (long)manifest.Step;
        var optimizer = manifest.Files[CheckpointReader.OptimizerFile];
        var sha256 = CheckpointManifest.StateHash(manifest.WeightsSha256, optimizer.Sha256, updates);
        return copies.Get(sha256, () => Read(folder, manifest), _ => Verify(), CancellationToken.None);

        void Verify()
        {
            CheckpointReader.VerifyFile(folder, CheckpointReader.WeightsFile, manifest);
            CheckpointReader.VerifyFile(folder, CheckpointReader.OptimizerFile, manifest);
        }
    }

    /// <summary>Reads the result of <see cref="Encode"/>. The caller must verify its hash.</summary>
    /// <param name="mostBytes">The most that the stream may have for the files.</param>
    /// <exception cref="InvalidDataException">The files are invalid, or too large.</exception>
    public static StateFiles Read(Stream source, long mostBytes)
    {
        Span<byte> lengths = stackalloc byte[2 * sizeof(long)];
        var isComplete = source.ReadAtLeast(lengths, lengths.Length, throwOnEndOfStream: false) == lengths.Length;
        var weights = BinaryPrimitives.ReadInt64LittleEndian(lengths);
        var optimizer = BinaryPrimitives.ReadInt64LittleEndian(lengths[sizeof(long)..]);
        if (!isComplete || weights < 0 || optimizer < 0 || weights > mostBytes - optimizer)
        {
            throw new InvalidDataException($"The state's files don't fit into the {mostBytes} bytes announced.");
        }

        return Create(() => TensorFile.Read(source, weights), () => TensorFile.Read(source, optimizer));
    }

    /// <summary>Creates both files, and frees the first if the second fails.</summary>
    public static StateFiles Create(Func<TensorFile> weights, Func<TensorFile> optimizer)
    {
        var first = weights();
        try
        {
            return new(first, optimizer());
        }
        catch
        {
            first.Dispose();
            throw;
        }
    }

    /// <summary>Returns the <see cref="CheckpointManifest.StateHash"/> of both files, with the number of updates in place of the step.</summary>
    public string Sha256(long updates) => CheckpointManifest.StateHash(Weights.Sha256, Optimizer.Sha256, updates);

    /// <summary>Returns the state in pieces, each valid until the next one is taken.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Encode()
    {
        var lengths = new byte[2 * sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(lengths, Weights.Bytes);
        BinaryPrimitives.WriteInt64LittleEndian(lengths.AsSpan(sizeof(long)), Optimizer.Bytes);
        return Weights.Encode().Concat(Optimizer.Encode()).Prepend(lengths);
    }

    /// <inheritdoc cref="SharedFile.Share"/>
    public StateFiles Share() => Create(Weights.Share, Optimizer.Share);

    public void Dispose()
    {
        Weights.Dispose();
        Optimizer.Dispose();
    }
}
