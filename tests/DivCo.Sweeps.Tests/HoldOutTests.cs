using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Sweeps.Tests;

public sealed class HoldOutTests
{
    [Fact]
    public void Only_a_new_sweep_that_does_not_ask_for_all_images_gets_the_default()
    {
        var given = new SweepSpec
        {
            Trial = new()
            {
                Dataset = new() { Name = "image-folder", Path = "photos" },
            },
        };
        var begun = HoldOut.Fill(given, stored: null);
        Assert.True(begun.Trial.Dataset.HoldOut);
        Assert.Equal(begun, HoldOut.Fill(given, stored: ResolvedSpec.Of(begun).Complete));
        Assert.Equal(given, HoldOut.Fill(given, stored: ResolvedSpec.Of(given).Complete));

        given.Trial.Dataset.Validation = 0;
        Assert.False(HoldOut.Fill(given, stored: null).Trial.Dataset.HoldOut);
    }
}
