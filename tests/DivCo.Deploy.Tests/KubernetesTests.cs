using DivCo.Deploy.Tests.Rendering;

namespace DivCo.Deploy.Tests;

/// <summary>The test on a real Kubernetes. It runs shell commands from a page, so it's written in shell too; see tests/kubernetes.</summary>
[Trait("speed", "release")]
[Collection(nameof(Installations))]
public sealed class KubernetesTests
{
    private const int Skipped = 77;

    [Fact]
    public Task Two_teams_follow_the_page_and_get_the_weights_of_a_local_run() => Run("tests/kubernetes/run");

    [Fact(Explicit = true)]
    public Task The_GPU_image_builds_without_a_driver_unless_it_lacks_a_library() => Run("tests/kubernetes/gpu-image");

    private static async Task Run(string script)
    {
        // Unlike a kill from here, timeout also ends the script's children.
        using var test = new DivcoProcess(
            "kubernetes",
            "timeout",
            ["--kill-after=1m", "60m", script],
            new Dictionary<string, string>(),
            Source.PathOf("")
        );
        var code = await test.WaitForExit(TimeSpan.FromMinutes(62));
        Assert.SkipWhen(code == Skipped, test.Errors.Text);
        Assert.True(code == 0, $"{test}");
        TestContext.Current.TestOutputHelper?.WriteLine(test.Output.Text);
    }
}
