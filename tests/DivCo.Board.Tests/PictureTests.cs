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

    /// <summary>The file contains 16 images side by side, each 106 pixels wide.</summary>
    [Fact]
    public async Task On_a_phone_single_images_keep_a_size_that_can_be_read_and_the_picture_scrolls()
    {
        await using var page = await Open("sweeps/fashion-tau/4", width: 400);
        Assert.InRange(await Width(page, "#sample") / 16, 60, 110);
        Assert.False(await page.IsWiderThanTheScreen());
    }

    [Fact]
    public async Task Compared_pictures_have_headings()
    {
        await using var page = await Open("compare?trials=fashion-tau/4,first/0", width: 400);
        Assert.Equal(["trial 4", "trial 0"], await page.Page.Locator(".compared h2 a").AllTextContentsAsync());
    }

    private static Task<double> Width(OpenPage page, string place) =>
        page.Page.Locator(place).EvaluateAsync<double>("one => one.getBoundingClientRect().width");
}
