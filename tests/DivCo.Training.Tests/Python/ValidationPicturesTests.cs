using DivCo.Children;
using DivCo.Loops;
using SkiaSharp;

namespace DivCo.Training.Tests.Python;

public sealed class ValidationPicturesTests
{
    private const int Height = 3;
    private const int Width = 5;

    private static readonly ValidationPicture _grey = Fill(77);

    [Fact]
    public void A_validation_without_images_has_no_picture() => Assert.Null(ValidationPictures.EncodePng([]));

    [Fact]
    public void The_grids_keep_their_colors_and_lie_side_by_side()
    {
        using var sheet = SKBitmap.Decode(ValidationPictures.EncodePng([Fill(200, 100, 50), _grey]));
        var colored = FindColumns(sheet, new SKColor(200, 100, 50));
        var grey = FindColumns(sheet, new SKColor(77, 77, 77));
        Assert.Equal((Height * Width, Height * Width), (colored.Count, grey.Count));
        Assert.True(colored.Max() < grey.Min());
    }

    [Fact]
    public void The_name_and_the_range_are_part_of_the_picture()
    {
        var png = ValidationPictures.EncodePng([_grey]);
        Assert.NotEqual(png, ValidationPictures.EncodePng([_grey with { Name = "other" }]));
        Assert.NotEqual(png, ValidationPictures.EncodePng([_grey with { Low = -1 }]));
    }

    [Theory]
    [InlineData(2, Height, Width)]
    [InlineData(1, -Height, -Width)]
    [InlineData(1, Height, Width + 1)]
    [InlineData(1, Height, Width - 1)]
    [InlineData(3, 65_536, 65_536)]
    public void A_size_that_does_not_fit_the_bytes_is_refused(int channels, int height, int width)
    {
        var forged = _grey with { Channels = channels, Height = height, Width = width };
        Assert.Throws<InvalidDataException>(() => ValidationPictures.EncodePng([forged]));
    }

    [Fact]
    public void Other_text_than_base64_is_refused() =>
        Assert.Throws<InvalidDataException>(() => ValidationPictures.EncodePng([_grey with { Levels = "?" }]));

    [Fact]
    public void More_than_eight_grids_are_refused()
    {
        Assert.NotNull(ValidationPictures.EncodePng([.. Enumerable.Repeat(_grey, 8)]));
        Assert.Throws<InvalidDataException>(() => ValidationPictures.EncodePng([.. Enumerable.Repeat(_grey, 9)]));
    }

    /// <summary>Returns a grid of one color, with a level for each channel.</summary>
    private static ValidationPicture Fill(params byte[] color)
    {
        byte[] levels = [.. color.SelectMany(level => Enumerable.Repeat(level, Height * Width))];
        return new("samples", Low: 0, High: 1, color.Length, Height, Width, Convert.ToBase64String(levels));
    }

    /// <summary>Returns the column of each pixel of this color, in the rows below the captions.</summary>
    private static List<int> FindColumns(SKBitmap sheet, SKColor color) =>
        [
            .. sheet
                .Pixels.Index()
                .TakeLast(Height * sheet.Width)
                .Where(pixel => pixel.Item == color)
                .Select(pixel => pixel.Index % sheet.Width),
        ];
}
