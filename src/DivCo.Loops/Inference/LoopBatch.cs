using DivCo.Children;

namespace DivCo.Loops;

/// <summary>Writer of a loop's <see cref="StepBatch"/>.</summary>
public static class LoopBatch
{
    /// <summary>Writes the batch that each shard gets in the next step, after its length in eight bytes.</summary>
    /// <param name="replica">All its shards run on this device.</param>
    /// <exception cref="ChildException">The user's code has failed.</exception>
    public static StepBatch Write(Stream destination, PythonReplica replica)
    {
        var files = Enumerable.Range(0, replica.Config.DataShards).Select(_ => new SharedFile()).ToList();
        try
        {
            var names = replica.Python.Group.CallAll(shard => new DatasetRole.WriteBatch(
                files[shard].Handle,
                replica.Step
            ));
            foreach (var file in files)
            {
                using var content = file.OpenRead();
                destination.Write(BitConverter.GetBytes(file.Length));
                content.CopyTo(destination);
            }

            return new([.. names.SelectMany(shard => shard)], Shards: null);
        }
        finally
        {
            files.ForEach(file => file.Dispose());
        }
    }
}
