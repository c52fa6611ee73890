using System.Collections.Concurrent;

namespace DivCo.Images.Folders;

/// <summary>
/// While a snapshot exists, each folder of images is listed once, and each of its files is checked for changes once. The checks of one command
/// share it. Like a logging scope, it applies to all code that runs before it is disposed, including tasks.
/// </summary>
/// <remarks>Servers take none, because each trial must notice changed images.</remarks>
public sealed class FolderSnapshot : IDisposable
{
    private static readonly AsyncLocal<FolderSnapshot?> _current = new();

    private ConcurrentDictionary<(Type Type, object Key), Lazy<object>>? _results = [];

    public FolderSnapshot() => _current.Value = this;

    public void Dispose() => _results = null;

    /// <summary>Returns the snapshot's result for a key, or throws its exception. Without a snapshot, always reads.</summary>
    internal static T GetOrRead<T>(object key, Func<T> read)
        where T : class =>
        _current.Value?._results is { } results ? (T)results.GetOrAdd((typeof(T), key), _ => new(read)).Value : read();
}
