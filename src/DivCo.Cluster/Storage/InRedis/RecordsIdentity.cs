using System.Text.Json;
using DivCo.Formats;

namespace DivCo.Cluster.Storage;

/// <summary>
/// The identity of a cluster's records in Redis: a random text, written with the first record. A file in the results folder (the note) has a copy
/// of the identity. An emptied Redis or a wrong address therefore can't be mistaken for a new cluster.
/// </summary>
/// <param name="Redis">Address of the Redis server that last had the records.</param>
internal sealed record RecordsIdentity(string Id, string Redis)
{
    /// <summary>
    /// Returns true if a server may start with a Redis server: it has these records, or it had them and is empty
    /// now. Any other one may be a wrong address, and two clusters would then train the same sweeps.
    /// </summary>
    /// <param name="stored">The identity in Redis. Null if Redis has none.</param>
    public bool Accepts(string? stored, string address) => stored is null ? address == Redis : stored == Id;

    /// <summary>
    /// Returns the path of the note, the file with the identity. The path contains the cluster's name, because several clusters can share a results
    /// folder.
    /// </summary>
    public static string MarkerPath(string results, string cluster) => new ResultsLayout(results).GetRedisNote(cluster);

    /// <summary>Reads the identity that was noted in the results folder. Null if the folder has no note.</summary>
    /// <exception cref="RedisException">The note can't be read.</exception>
    public static RecordsIdentity? ReadMarker(string results, string cluster)
    {
        var path = MarkerPath(results, cluster);
        try
        {
            return UntrustedJson.Parse<RecordsIdentity>(File.ReadAllBytes(path), StateJson.ForFiles);
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            throw new RedisException(
                $"cannot read {path}, which says which records belong to these results: {e.Message}",
                e
            );
        }
    }

    /// <exception cref="RedisException">The note can't be written.</exception>
    public void WriteMarker(string results, string cluster)
    {
        var path = MarkerPath(results, cluster);
        var folder = Path.GetDirectoryName(path)!;
        try
        {
            DurableFolder.Create(folder);
            AtomicFile.Write(path, JsonSerializer.Serialize(this, StateJson.Options) + "\n");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new RedisException($"cannot write {path}: {e.Message}", e);
        }
    }
}
