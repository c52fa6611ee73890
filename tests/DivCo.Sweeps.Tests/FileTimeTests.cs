using System.Runtime.InteropServices;
using DivCo.Formats;

namespace DivCo.Sweeps.Tests;

public sealed class FileTimeTests
{
    private const int Nobody = 65534;

    [Fact]
    public void A_writer_can_touch_a_file_of_another_owner()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root can act as another user");
        using var folder = new TemporaryFolder();
        var path = Path.Combine(folder.Path, "shared");
        File.WriteAllText(path, "");
        File.SetLastWriteTimeUtc(path, DateTime.UnixEpoch);
        File.SetUnixFileMode(
            folder.Path,
            UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute | UnixFileMode.GroupExecute
        );
        File.SetUnixFileMode(path, UnixFileMode.OtherWrite | UnixFileMode.GroupWrite);

        var own = SetUserOfThread(Nobody);
        try
        {
            FileTime.Touch(path);
        }
        finally
        {
            _ = SetUserOfThread(own);
        }

        Assert.NotEqual(DateTime.UnixEpoch, File.GetLastWriteTimeUtc(path));
        Assert.Throws<IOException>(() => FileTime.Touch($"{path}.missing"));
    }

    [DllImport("libc", EntryPoint = "setfsuid")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int SetUserOfThread(int user);
}
