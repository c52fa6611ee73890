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

    private static Task<double> Width(OpenPage page, string place) =>
        page.Page.Locator(place).EvaluateAsync<double>("one => one.getBoundingClientRect().width");
}
