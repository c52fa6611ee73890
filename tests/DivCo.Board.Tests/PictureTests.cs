using DivCo.Engine.Pictures;
using SkiaSharp;

namespace DivCo.Board.Tests;

/// <summary>A trial's pictures on desktops and phones.</summary>
public sealed class PictureTests(Chromium browser) : BoardInBrowser(browser)
{
    [Fact]
    public async Task A_wide_picture_fills_the_page()
    {
        await using var page = await Open("sweeps/fashion-tau/4");
        Assert.InRange(await Width(page, "#sample") / await Width(page, "main"), 0.9, 1);
    }

    [Fact]
    public async Task Compared_pictures_have_headings()
    {
        await using var page = await Open("compare?trials=fashion-tau/4,first/0", width: 400);
        Assert.Equal(["fashion-tau/4", "first/0"], await page.Page.Locator(".compared .name b").AllTextContentsAsync());
    }

    [Fact]
    public void The_caption_of_a_narrow_picture_ends_before_the_edge()
    {
        using var sheet = SKBitmap.Decode(PictureSheet.EncodePng([(new(1, 1, 1, new byte[1]), ["0 to 0.325"])]));
        var edge =
            from x in Enumerable.Range(sheet.Width - 6, 6)
            from y in Enumerable.Range(0, sheet.Height)
            select sheet.GetPixel(x, y);
        Assert.Single(edge.Distinct());
    }

    private static Task<double> Width(OpenPage page, string place) =>
        page.Page.Locator(place).EvaluateAsync<double>("one => one.getBoundingClientRect().width");
}
