namespace DivCo.Formats;

/// <summary>
/// An empty file with a random name, by which a client finds out whether a server uses a certain folder. Paths can't
/// show that, because of links, mounts and containers. Nor can files that were there before, because a copy has them too.
/// </summary>
public sealed class FolderProbe : IDisposable
{
    private readonly FileStream _file;

    /// <exception cref="IOException">The folder can't be written.</exception>
    /// <exception cref="UnauthorizedAccessException">There is no permission to write the folder.</exception>
    public FolderProbe(string folder) => _file = File.Create(PathOf(folder, Id), 1, FileOptions.DeleteOnClose);

    public Guid Id { get; } = Guid.NewGuid();

    public static bool IsIn(string folder, string id) =>
        Guid.TryParse(id, out var probe) && File.Exists(PathOf(folder, probe));

    /// <summary>Waits for as long as a folder's file system hangs. An error counts as an answer.</summary>
    public static Task WaitForAnswerAsync(string folder) => AskAsync(() => new FolderProbe(folder).Dispose());

    /// <summary>Waits like <see cref="WaitForAnswerAsync"/>, but writes nothing. It asks for the free space, which NFS and FUSE never cache.</summary>
    public static Task WaitForStatusAsync(string folder) => AskAsync(() => _ = new DriveInfo(folder).TotalFreeSpace);

    public void Dispose() => _file.Dispose();

    private static Task AskAsync(Action ask) =>
        Task.Run(() =>
        {
            try
            {
                ask();
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException) { }
        });

    private static string PathOf(string folder, Guid id) => Path.Combine(folder, $".divco-probe-{id:N}");
}
