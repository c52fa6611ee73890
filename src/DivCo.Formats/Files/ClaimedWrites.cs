namespace DivCo.Formats;

/// <summary>
/// Writes into the folder of a running sweep. A check of the claim isn't enough, because a user may move the folder right after it. A write to
/// the usual path would then create the folder again, or damage the sweep that has replaced it. So both use one <see cref="PinnedFolder"/>.
/// </summary>
public static class ClaimedWrites
{
    /// <summary>Checks a claim, and lets a function write into the folder that passed the check.</summary>
    /// <param name="claim">Null to write without a check.</param>
    /// <param name="path">The sweep's folder, or a path in it.</param>
    /// <param name="write">Gets the pinned form of that path, which it must not keep.</param>
    /// <exception cref="IOException">The folder isn't the writer's now, or the file system reported an error. It's safe to retry.</exception>
    public static void Write(this SweepClaim? claim, string path, Action<string> write)
    {
        if (claim is null)
        {
            write(path);
            return;
        }

        claim.Require(); // explains why a folder is missing
        PinnedFolder.Use(claim.Folder.Root, root => write(CheckAndLocate(claim, root, path)));
    }

    /// <inheritdoc cref="Write"/>
    public static async Task WriteAsync(this SweepClaim? claim, string path, Func<string, Task> write)
    {
        if (claim is null)
        {
            await write(path);
            return;
        }

        claim.Require();
        await PinnedFolder.UseAsync(claim.Folder.Root, root => write(CheckAndLocate(claim, root, path)));
    }

    private static string CheckAndLocate(SweepClaim claim, string pinnedRoot, string path)
    {
        claim.Require(new SweepFolder(pinnedRoot));
        return Path.GetFullPath(Path.GetRelativePath(claim.Folder.Root, path), pinnedRoot);
    }
}
