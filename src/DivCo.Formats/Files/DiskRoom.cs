namespace DivCo.Formats;

/// <summary>A test for a full disk. It writes, because the free space that a disk reports ignores quotas.</summary>
public static class DiskRoom
{
    /// <summary>Room that a server needs for its records in order to start.</summary>
    public const int ForServer = 64 << 10;

    /// <summary>Returns the bytes that packs leave free for checkpoints on the disk of a path.</summary>
    public static long FindReserve(string path) => Math.Min(new DriveInfo(path).TotalSize / 20, 4_000_000_000);

    /// <summary>Returns whether a folder has room for this many bytes.</summary>
    public static bool Has(string folder, int bytes)
    {
        try
        {
            var path = Path.Combine(folder, $".divco-room-{Guid.NewGuid():N}");
            using var file = File.Create(path, 0, FileOptions.DeleteOnClose);
            file.Write(new byte[bytes]);
            return true;
        }
        catch (IOException e) when (e.HResult is Errno.NoSpace or Errno.OverQuota)
        {
            return false;
        }
    }
}
