using DivCo.Training.Data;

namespace DivCo.Training.Tests.Data;

/// <summary>The decision whether the values of a tensor fit a step's attribute <c>ranges</c>.</summary>
public sealed class ValueRangeTests
{
    [Theory]
    [InlineData("float32", 0, 1, "x * 2 - 1")]
    [InlineData("float32", -0.08, 1.1, "x * 2 - 1")]
    [InlineData("float32", 0, 0.3, "x * 2 - 1")]
    [InlineData("uint8", 0, 255, "x / 127.5 - 1")]
    [InlineData("uint8", 0, 12, "x / 127.5 - 1")]
    [InlineData("float32", 3, 240, "x / 127.5 - 1")]
    [InlineData("float32", -2.12, 2.64, "Normalize(0.5, 0.5)")]
    [InlineData("float32", -0.42, 2.82, "Normalize(0.5, 0.5)")]
    [InlineData("int16", -21000, 19000, "x / 32768")]
    public void Values_of_another_convention_are_refused_with_their_conversion(
        string type,
        double min,
        double max,
        string conversion
    ) =>
        Assert.Mentions(
            new ValueRange(-1, 1).FindError(new("x", type, [], min, max), isScaled: false)!,
            type,
            conversion
        );

    [Fact]
    public void Images_without_their_mean_are_not_taken_for_sound() =>
        Assert.Mentions(
            new ValueRange(-1, 1).FindError(new("x", "float32", [3, 8, 8], -124, 151), isScaled: false)!,
            "Normalize"
        );

    [Theory]
    [InlineData(-1, 1, false)]
    [InlineData(-1, -0.6, false)] // dark images
    [InlineData(-0.4, 1, false)] // bright images
    [InlineData(-0.02, 0.03, false)] // quiet sound
    [InlineData(-1.3, 1.25, true)]
    public void Dark_bright_quiet_and_overshooting_values_are_accepted(double min, double max, bool hasWarning)
    {
        var range = new ValueRange(-1, 1);
        var tensor = new TensorSurvey("x", "float32", [], min, max);
        Assert.Null(range.FindError(tensor, isScaled: false));
        Assert.Equal(hasWarning, range.FindWarning(tensor) is not null);
    }

    [Theory]
    [InlineData(0, 1, -1, "x / 2 + 0.5")]
    [InlineData(0, 255, 0, "x * 255")]
    public void A_step_can_declare_any_range(double low, double high, double min, string conversion) =>
        Assert.EndsWith(
            conversion,
            new ValueRange(low, high).FindError(new("x", "float32", [], min, 1), isScaled: false),
            StringComparison.Ordinal
        );
}
