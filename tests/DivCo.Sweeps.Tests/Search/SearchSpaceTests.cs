using DivCo.Api.V1;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests.Search;

public sealed class SearchSpaceTests
{
    [Theory]
    [InlineData("""{"distribution": "uniform", "min": -1, "max": 3}""", "-1 0 1 2 3")]
    [InlineData("""{"distribution": "uniform", "min": 0, "max": 1, "step": 0.25}""", "0 0.25 0.5 0.75 1")]
    [InlineData("""{"distribution": "log_uniform", "min": 0.01, "max": 100}""", "0.01 0.1 1 10 100")]
    [InlineData("""{"distribution": "int_uniform", "min": 1, "max": 4}""", "1 2 3 4 4")]
    [InlineData("""{"distribution": "int_uniform", "min": 8, "max": 70, "step": 16}""", "8 24 40 56 56")]
    [InlineData("""{"distribution": "int_log_uniform", "min": 1, "max": 100}""", "1 2 7 27 100")]
    public void Places_are_spread_as_the_distribution_says(string parameter, string expected)
    {
        var dimension = new Dimension("p", ParameterSpec.Parser.ParseJson(parameter));
        Assert.Equal(
            expected,
            string.Join(' ', Enumerable.Range(0, 5).Select(quarter => dimension.ValueAt(quarter / 4.0).NumberValue))
        );

        // Converting a value to a coordinate and back must give the same value.
        for (var i = 0; i <= 100; i++)
        {
            var value = dimension.ValueAt(i / 100.0);
            Assert.Equal(value, dimension.ValueAt(dimension.CoordinateOf(value)!.Value));
        }

        Assert.Null(dimension.CoordinateOf(Value.ForNumber(1000)));
        Assert.Null(dimension.CoordinateOf(Value.ForString("1")));
    }

    [Fact]
    public void A_point_has_only_what_its_trial_uses()
    {
        var spec = ResolvedSpec
            .Of(
                Specs.Of(
                    """
                    {"name": "s", "parameters": {"diversity_loss": {"values": ["divco", "mode_seeking", "none"]},
                     "tau": {"distribution": "uniform", "min": 0.1, "max": 1}, "lambda_ms": {"distribution": "log_uniform", "min": 0.1, "max": 10},
                     "optimizer.lr": {"distribution": "log_uniform", "min": 0.0001, "max": 0.01} } }
                    """
                )
            )
            .Complete;
        var space = SweepSpace.Create(spec);
        Assert.Equal(
            ["diversity_loss", "lambda_ms", "optimizer.lr", "tau"],
            space.Dimensions.Select(dimension => dimension.Path)
        );
        Assert.Equal(["diversity_loss", "optimizer.lr"], space.ValuesAt([2, 0.5, 0.5, 0.5]).Keys);
        Assert.Equal(["diversity_loss", "lambda_ms", "optimizer.lr"], space.ValuesAt([1, 0.5, 0.5, 0.5]).Keys);
        Assert.Contains("tau", space.ValuesAt([0, 0.5, 0.5, 0.5]).Keys);
        Assert.True(double.IsNaN(space.Locate(space.ValuesAt([2, 0.5, 0.5, 0.5]))!.Coordinates[3]));
    }
}
