using System.Runtime.Versioning;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Server;

[SupportedOSPlatform("linux")]
public sealed class PrivateFolderTests
{
    /// <summary>Kubernetes sets this bit on the volumes of a pod, and new folders inherit it.</summary>
    [Fact]
    public void A_folder_below_one_with_the_set_group_bit_is_private()
    {
        using var root = new TemporaryFolder();
        File.SetUnixFileMode(root.Path, File.GetUnixFileMode(root.Path) | UnixFileMode.SetGroup);
        Assert.Equal(PrivateFolder.PathIn(root.Path), PrivateFolder.Create(root.Path));
    }
}
