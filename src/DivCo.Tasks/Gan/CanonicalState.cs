using DivCo.Engine.Checkpoints;

namespace DivCo.Tasks.Gan;

/// <summary>
/// A training state as the two safetensors files of a checkpoint. Equal states give equal bytes, no matter which workers trained them, or when.
/// Workers send each other the same two files, one after the other.
/// </summary>
/// <param name="Weights">All weights and running statistics.</param>
/// <param name="Moments">The moments of all optimizers.</param>
internal sealed record CanonicalState(CanonicalFile Weights, CanonicalFile Moments)
{
    /// <summary>Length of both files in bytes, the same for all states of a trial.</summary>
    public long Bytes => Weights.Bytes + Moments.Bytes;

    /// <summary>Returns the <see cref="CheckpointManifest.StateHash"/> of both files, with the number of updates in place of the step.</summary>
    public string Sha256(long updates) => Hash(Stream.Null, updates, (file, stream) => file.Write(stream));

    /// <summary>Reads both files into the tensors, and verifies every byte. After any exception, the tensors must not be used.</summary>
    /// <exception cref="InvalidDataException">The files belong to other networks or to another update, or they are damaged.</exception>
    public void Read(Stream source, long updates, string sha256)
    {
        string actual;
        try
        {
            actual = Hash(source, updates, (file, stream) => file.Read(stream, file.Bytes));
        }
        catch (InvalidDataException e)
        {
            throw new InvalidDataException(
                $"The state belongs to other networks, or was damaged in transit: {e.Message}",
                e
            );
        }

        if (actual != sha256)
        {
            throw new InvalidDataException(
                $"The state has SHA-256 {actual}, but {sha256} was announced: it was damaged in transit, or changed while it was sent."
            );
        }
    }

    /// <summary>Reads a checkpoint into the tensors, and verifies every byte. After any exception, the tensors must not be used.</summary>
    /// <exception cref="CheckpointException">A file is missing or damaged, or has other tensors.</exception>
    public void Load(string folder, CheckpointManifest manifest)
    {
        Weights.Load(folder, CheckpointReader.WeightsFile, manifest);
        Moments.Load(folder, CheckpointReader.OptimizerFile, manifest);
        foreach (
            string name in manifest.Files.Keys.Except([CheckpointReader.WeightsFile, CheckpointReader.OptimizerFile])
        )
        {
            CheckpointReader.VerifyFile(folder, name, manifest);
        }
    }

    private string Hash(Stream stream, long updates, Action<CanonicalFile, Stream> pass)
    {
        using HashingStream weights = new(stream),
            moments = new(stream);
        pass(Weights, weights);
        pass(Moments, moments);
        return CheckpointManifest.StateHash(weights.Sha256, moments.Sha256, updates);
    }
}
