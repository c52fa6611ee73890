using DivCo.Engine.Pictures;
using Microsoft.Playwright;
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
    public async Task An_old_picture_leaves_while_the_next_one_loads_and_a_failed_one_is_loaded_again()
    {
        await using var page = await Open("sweeps/fashion-tau/4");
        TaskCompletionSource<IRoute> asked = new();
        await page.Page.RouteAsync("**/samples/1250?*", route => asked.SetResult(route), new() { Times = 1 });
        await page.Page.Locator("#step").PressAsync("ArrowLeft");
        await Assertions.Expect(page.Page.Locator("#sample")).ToBeHiddenAsync();
        await (await asked.Task).AbortAsync();
        await Assertions.Expect(page.Page.Locator("#sample[src]:not([aria-busy])")).ToBeVisibleAsync();
    }

    [Fact]
    public async Task A_traceback_fits_on_a_phone()
    {
        Cluster.Change("photos/0", trial => trial.Events[^1].Text = $"Traceback:\n  File /{new string('x', 120)}.py");
        await using var page = await OpenOnPhone("sweeps/photos/0");
        Assert.False(await page.IsWiderThanTheScreen());
        await page.Go($"{Address}/");
        await Assertions.Expect(page.Page.Locator("#sweep-photos .what p").First).ToBeVisibleAsync();
        await page.SavePicture("phone");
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
