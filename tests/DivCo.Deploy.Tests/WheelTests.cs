using DivCo.Deploy.Tests.Rendering;

namespace DivCo.Deploy.Tests;

/// <summary>The wheel and the workflows that build it; see tests/wheel/run.</summary>
[Trait("speed", "release")]
[Collection(nameof(Installations))]
public sealed class WheelTests
{
    private const int Skipped = 77;

    [Fact]
    public Task The_workflows_pass_actionlint() => Run("workflows");

    [Fact]
    public Task A_user_without_dotnet_trains_with_PyTorch_2_10_with_the_newest_and_with_the_libraries_of_RHEL_9() =>
        Run("2.10", "newest", "rhel");

    private static async Task Run(params string[] parts)
    {
        // Unlike a kill from here, timeout also ends the script's children.
        using var test = new DivcoProcess(
            "wheel",
            "timeout",
            ["--kill-after=1m", "60m", "tests/wheel/run", .. parts],
            new Dictionary<string, string>(),
            Source.PathOf("")
        );
        var code = await test.WaitForExit(TimeSpan.FromMinutes(62));
        Assert.SkipWhen(code == Skipped, test.Errors.Text);
        Assert.True(code == 0, $"{test}");
        TestContext.Current.TestOutputHelper?.WriteLine(test.Output.Text);
    }
}
