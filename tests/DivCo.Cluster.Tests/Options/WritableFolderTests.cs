using DivCo.Cluster.Options;

namespace DivCo.Cluster.Tests.Options;

public sealed class WritableFolderTests
{
    [Theory]
    [InlineData(UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute, false)]
    [InlineData(
        UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute | UnixFileMode.GroupExecute,
        true
    )]
    [InlineData(
        UnixFileMode.UserRead
            | UnixFileMode.UserWrite
            | UnixFileMode.UserExecute
            | UnixFileMode.OtherRead
            | UnixFileMode.OtherExecute,
        true
    )]
    public void A_data_folder_that_others_can_enter_is_told_with_the_command_that_closes_it(
        UnixFileMode mode,
        bool isTold
    )
    {
        using var folder = new TemporaryFolder();
        File.SetUnixFileMode(folder.Path, mode);
        string[] told = isTold
            ?
            [
                $"other users can read {folder.Path} and lock servers out; to prevent this, run: chmod 700 {folder.Path}",
            ]
            : [];
        Assert.Equal(told, WritableFolder.FindWarnings(folder.Path));
    }
}
