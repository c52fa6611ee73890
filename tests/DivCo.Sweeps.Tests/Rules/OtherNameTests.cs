using DivCo.Sweeps.Settings;

namespace DivCo.Sweeps.Tests.Rules;

public sealed class OtherNameTests
{
    [Theory]
    [InlineData("optimizer.clip", "optimizer.max_grad_norm")]
    [InlineData("trial.optimizers.G.average", "trial.optimizers.G.ema_decay")]
    [InlineData("dataset.holdout", "dataset.validation")]
    [InlineData("resources.num_workers", "resources.dataloader_workers")]
    [InlineData("model.clip", null)]
    public void Another_name_is_corrected_inside_its_group(string path, string? meant) =>
        Assert.Equal(meant, SweepFields.CorrectOtherName(path));
}
