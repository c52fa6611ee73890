using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using DivCo.Formats;
using DivCo.Images;

namespace DivCo.Tasks.Evaluation.FeatureNets;

/// <summary>
/// Cache of what evaluations compute from real images: features, neighbours and bins. Several processes can share it. Each entry is one file with a
/// hash of its key and its values, followed by the values. If an entry is damaged or couldn't be written, it's computed again.
/// </summary>
/// <param name="folder">Folder of the cache, created when needed.</param>
internal sealed class FeatureCache(string folder)
{
    // If several devices of a process need the same entry, only one of them computes it.
    private static readonly ConcurrentDictionary<string, SemaphoreSlim> _gates = [];

    /// <summary>Describes the content of a data set's images, for use in a key.</summary>
    public static string Describe(Dataset data) =>
        $"{data.Name} {data.PixelsSha256} {data.Channels} x {data.ImageSize.Setting} {data.Form}";

    /// <param name="key">Describes everything that the values depend on.</param>
    /// <param name="length">Number of values.</param>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled while another thread computed the entry.</exception>
    public T[] GetOrCompute<T>(string key, int length, Func<T[]> compute, CancellationToken abort)
        where T : unmanaged
    {
        var gate = _gates.GetOrAdd(PathOf(key), _ => new SemaphoreSlim(1));
        gate.Wait(abort);
        try
        {
            if (Read<T>(key, length) is not { } values)
            {
                values = compute();
                Write(key, values);
            }

            return values;
        }
        finally
        {
            gate.Release();
        }
    }

    /// <returns>Null if there is no intact entry of this length.</returns>
    private T[]? Read<T>(string key, int length)
        where T : unmanaged
    {
        try
        {
            using var file = File.OpenRead(PathOf(key));
            var hash = new byte[SHA256.HashSizeInBytes];
            var values = new T[length];
            var bytes = MemoryMarshal.AsBytes(values.AsSpan());
            file.ReadExactly(hash);
            file.ReadExactly(bytes);
            return hash.AsSpan().SequenceEqual(Hash(key, bytes)) ? values : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>Writes an entry completely or not at all.</summary>
    private void Write<T>(string key, T[] values)
        where T : unmanaged
    {
        try
        {
            Directory.CreateDirectory(folder);
            AtomicFile.Write(PathOf(key), file =>
            {
                var bytes = MemoryMarshal.AsBytes(values.AsSpan());
                file.Write(Hash(key, bytes));
                file.Write(bytes);
            });
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The next evaluation computes the entry again.
        }
    }

    private static byte[] Hash(string key, ReadOnlySpan<byte> values) =>
        HMACSHA256.HashData(Encoding.UTF8.GetBytes(key), values);

    private string PathOf(string key) => Path.Combine(folder, Convert.ToHexStringLower(Hash(key, []))[..32]);
}
