using DivCo.Formats;

namespace DivCo.Sweeps.Tests;

/// <summary>Tests that the known secrets stay out of logs.</summary>
public sealed class KnownSecretsTests
{
    private static readonly KnownSecrets _secrets = new([
        ("HUB_TOKEN", "made-up-0123"),
        ("SIGNING_KEY", "first-line\nsecond-line"),
        ("IMAGE_KEY", "jpg"),
        ("RUN_NAME", "no-secret-at-all"),
    ]);

    [Theory]
    [InlineData("{'token': 'made-up-0123'}", "{'token': '<HUB_TOKEN>'}")]
    [InlineData("second-line", "<SIGNING_KEY>")]
    [InlineData("no-secret-at-all.jpg", "no-secret-at-all.jpg")]
    public void A_secret_is_replaced_with_its_name(string line, string blanked) =>
        Assert.Equal(blanked, _secrets.Blank(line));

    [Fact]
    public void A_piece_of_a_long_line_ends_before_what_may_become_a_secret()
    {
        Assert.Equal(3, _secrets.FindOpenEnd("is made-up-0"));
        Assert.Equal(5, _secrets.FindOpenEnd("is no"));
    }

    [Fact]
    public void Only_its_owner_may_read_a_log()
    {
        using var folder = new TemporaryFolder();
        using var log = PrivateLog.Open(Path.Combine(folder.Path, "log"));
        Assert.Equal(AtomicFile.Private, File.GetUnixFileMode(log.Name));
    }
}
