using System.Security.Cryptography;
using System.Text;
using DivCo.Formats;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Location of the records folder that belongs to a results folder. All servers with the same results folder use the same records folder and see
/// the same sweeps. Only the servers of a <c>divco run</c> have their own.
/// </summary>
internal static class RecordsFolder
{
    private const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    private const string CannotRename = "files can't be linked, or renamed without replacing others";

    /// <summary>Unlike /tmp, this folder survives a reboot.</summary>
    private const string Temporary = "/var/tmp";

    /// <summary>
    /// Returns the folder that has the records. If there is none, chooses a new folder: inside the results folder if possible, otherwise on a local
    /// disk.
    /// </summary>
    /// <param name="userData">The user's folder for application data.</param>
    /// <exception cref="FolderStoreException">The note names another machine or a wrong folder, or no disk is suitable.</exception>
    public static string Choose(string results, string userData)
    {
        var usual = RecordsLocation.DefaultFolder(results);
        if (RecordsLocation.ReadMarker(results) is { } saved)
        {
            if (saved.IsConfirmed())
            {
                return saved.Folder;
            }

            if (Directory.Exists(saved.Folder))
            {
                throw new FolderStoreException(
                    $"{new ResultsLayout(results).RecordsNote} names '{saved.Folder}', where this user has no records of these results; "
                        + "choose a folder with --records FOLDER, or delete that file if the results are a copy"
                );
            }

            if (saved.Host != Environment.MachineName)
            {
                throw new FolderStoreException(
                    $"the records of '{results}' are on the machine {saved.Host}, in '{saved.Folder}'; train there, or start new records with --records FOLDER if that machine is gone"
                );
            }
        }

        if (Directory.Exists(usual))
        {
            return usual;
        }

        var name =
            $"{Path.GetFileName(results)}-{Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(results)))[..12]}";
        List<string> refusals = [];
        foreach (
            var place in (string[])
                [
                    usual,
                    Path.Combine(userData, "records", name),
                    Path.Combine(PrivateFolder.PathIn(Temporary), "records", name),
                ]
        )
        {
            if (FindDiskProblem(place) is not { } reason)
            {
                return place;
            }

            refusals.Add($"{Path.GetDirectoryName(place)}: {reason}");
        }

        throw new FolderStoreException(
            $"no folder can store the records of '{results}' ({string.Join("; ", refusals)}); choose one on a local disk: divco serve --records FOLDER"
        );
    }

    /// <summary>Creates the folder if it doesn't exist. If it isn't the usual one, leaves a note in the results folder.</summary>
    public static void Create(string folder, string results)
    {
        var usual = RecordsLocation.DefaultFolder(results);
        Directory.CreateDirectory(folder, Owner);
        if (
            folder != usual
            && !Directory.Exists(usual)
            && !Directory.Exists(RecordsLocation.ReadMarker(results)?.Folder)
        )
        {
            new RecordsLocation(folder, Environment.MachineName, results).WriteMarker(results);
        }
    }

    /// <summary>
    /// Tests whether a disk has the features that the embedded storage needs. Returns null if the disk is suitable, otherwise the reason why it
    /// isn't.
    /// </summary>
    public static string? FindDiskProblem(string folder)
    {
        var parent = Path.GetDirectoryName(folder)!;
        var trial = Path.Combine(parent, $".trial-{Guid.NewGuid():N}");
        try
        {
            if (
                folder.StartsWith(PrivateFolder.PathIn(Temporary), StringComparison.Ordinal)
                && PrivateFolder.Create(Temporary) is null
            )
            {
                return "the folder belongs to another user";
            }

            Directory.CreateDirectory(trial, Owner);
            try
            {
                return ProbeDisk(trial);
            }
            finally
            {
                Deletion.Delete(new WorkingFolder(trial));
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return e.Message;
        }
    }

    /// <summary>Names a new file as the store does. Returns its path, or null if that didn't work.</summary>
    private static string? TryRenaming(string folder)
    {
        var file = Path.Combine(folder, $"{Guid.NewGuid():N}");
        var name = file + ".renamed";
        File.WriteAllText(file, "");
        return Libc.TryRename(file, name) ? name : null;
    }

    private static string? ProbeDisk(string trial)
    {
        // Ignore the set-group-ID bit. New folders may inherit it from their parent, and it gives the group no access.
        if ((File.GetUnixFileMode(trial) & ~UnixFileMode.SetGroup) != Owner)
        {
            return "access can't be limited to the owner";
        }

        if (TryRenaming(trial) is not { } name)
        {
            return CannotRename;
        }

        using var held = new FileStream(name, FileMode.Open, FileAccess.ReadWrite, FileShare.None);
        try
        {
            using var second = new FileStream(name, FileMode.Open, FileAccess.ReadWrite, FileShare.None);
            return "file locks don't work";
        }
        catch (IOException)
        {
            return null;
        }
    }
}
