namespace DivCo.Training.Tests;

public sealed class DivergedExceptionTests
{
    [Fact]
    public void A_divergence_names_the_losses_that_are_not_finite()
    {
        var config = TestTrials.Config(1, 1);
        var losses = new Dictionary<string, double>
        {
            ["loss_g"] = double.NaN,
            ["loss_sound"] = 1,
            ["loss_root"] = double.NaN,
        };
        var message = Assert.Throws<DivergedException>(() => DivergedException.ThrowIfAny(1, losses, config)).Message;
        Assert.Mentions(message, "loss_g", "loss_root");
        Assert.DoesNotContain("sound", message, StringComparison.Ordinal);
    }
}
