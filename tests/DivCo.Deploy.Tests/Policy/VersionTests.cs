using DivCo.Deploy.Tests.Rendering;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>Tests of the image versions. Our own images must have the version of this source code.</summary>
public sealed class VersionTests
{
    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Every_image_has_a_version_and_ours_is_the_source_s(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Workloads, workload =>
        {
            var tag = workload.Container.Image.Split(':') is [_, var given] ? given : null;
            Assert.Matches("^[0-9]+[.][0-9]+[.][0-9]+", tag);
            Assert.True(!workload.IsServer || tag == Source.Version, workload.Container.Image);
        });
    }

    /// <summary>
    /// Redis 7.2.6 fixes CVE-2024-31228, and 7.2.11 fixes CVE-2025-49844. Without these
    /// fixes, anyone who can send commands can crash the server or run code in it.
    /// </summary>
    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task The_Redis_version_has_no_known_vulnerabilities(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.True(
            Version.Parse(manifests.Workload("redis").Container.Image.Split(':')[1].Split('-')[0])
                >= new Version(7, 2, 11)
        );
    }
}
