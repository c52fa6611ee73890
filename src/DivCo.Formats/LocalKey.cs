namespace DivCo.Formats;

/// <summary>
/// A bearer token in a file that only one user can read. A server that listens on loopback writes the file, and names it
/// after the port of its API. Clients of the same user find the token there.
/// </summary>
public static class LocalKey
{
    private const int MaxBytes = 256;
    private const string Temporary = "/tmp";

    /// <summary>
    /// Returns the folders that may contain keys. The first is <c>~/.local/share/divco/keys</c>. The second is below <c>/tmp</c>, for home folders
    /// that are read-only or differ between terminals.
    /// </summary>
    public static IEnumerable<string> Folders()
    {
        var home = Environment.GetFolderPath(
            Environment.SpecialFolder.LocalApplicationData,
            Environment.SpecialFolderOption.DoNotVerify
        );
        if (home.Length > 0)
        {
            yield return Path.Combine(home, "divco", "keys");
        }

        yield return Path.Combine(PrivateFolder.PathIn(Temporary), "keys");
    }

    /// <summary>Creates one of the <see cref="Folders"/> if it doesn't exist. Only this user can enter it.</summary>
    /// <exception cref="IOException">The folder can't be created, or belongs to another user.</exception>
    /// <exception cref="UnauthorizedAccessException">There is no permission to create the folder.</exception>
    public static void CreateFolder(string folder)
    {
        if (IsTemporary(folder) && PrivateFolder.Create(Temporary) is null)
        {
            throw new IOException($"{PrivateFolder.PathIn(Temporary)} belongs to another user, or others can enter it");
        }

        Directory.CreateDirectory(folder, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
    }

    /// <summary>Returns the key for a server. Null if the address isn't on loopback, or no server of this user has written a key.</summary>
    public static string? Find(Uri server)
    {
        return server.IsLoopback
            ? Folders()
                .Where(folder => !IsTemporary(folder) || PrivateFolder.IsMine(PrivateFolder.PathIn(Temporary)))
                .Select(folder => new FileInfo(Path.Combine(folder, $"{server.Port}")))
                .Where(file => file is { Exists: true, Length: <= MaxBytes })
                .OrderByDescending(file => file.LastWriteTimeUtc)
                .Select(file => Read(file.FullName))
                .FirstOrDefault(key => key is not null)
            : null;
    }

    private static bool IsTemporary(string folder) =>
        folder.StartsWith(PrivateFolder.PathIn(Temporary) + Path.DirectorySeparatorChar, StringComparison.Ordinal);

    private static string? Read(string file)
    {
        try
        {
            return File.ReadAllText(file).Trim();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
