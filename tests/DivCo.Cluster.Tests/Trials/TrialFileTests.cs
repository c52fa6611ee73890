using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Trials;

public sealed class TrialFileTests
{
    [Fact]
    public void A_trial_is_read_as_it_was_written_with_the_same_hash()
    {
        var trial = ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Name = "a",
                    Seed = ulong.MaxValue,
                    Trial = new TrialSpec { Tau = 1.0 / 3 },
                }
            )
            .Complete.Trial;
        var text = TrialFile.Write(trial);
        Assert.Contains("\"batch_size\": 32", text, StringComparison.Ordinal);
        Assert.Equal(trial, TrialFile.Read(text));
        Assert.Equal(TrialHash.Of(trial), TrialHash.Of(TrialFile.Read(text)));
    }

    [Theory]
    [InlineData("")]
    [InlineData("[]")]
    [InlineData("{\"task\": 3}")]
    [InlineData("{\"no_such_field\": 3}")]
    [InlineData("{\"dataset\": {\"name\": \"modes\"}")]
    public void Anything_else_is_refused(string text) =>
        Assert.Mentions(Assert.Throws<InvalidDataException>(() => TrialFile.Read(text)).Message, "trial", "JSON");
}
