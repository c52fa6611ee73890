namespace DivCo.Board.Tests;

/// <summary>A trial's pictures on desktops and phones.</summary>
public sealed class PictureTests(Chromium browser) : BoardInBrowser(browser)
{
    [Fact]
    public async Task Samples_fill_the_page_and_a_click_enlarges_them_in_place()
    {
        await using var page = await Open("sweeps/fashion-tau/4");
        var address = page.Page.Url;
        var before = await Width(page, "#sample");
        var card = await Width(page, "main");
        Assert.InRange(before / card, 0.9, 1);
        await page.Page.Locator("#sample").ClickAsync();
        Assert.Equal(2 * before, await Width(page, "#sample"));
        Assert.Equal(address, page.Page.Url);
        await page.Page.Locator("#sample").ClickAsync();
        Assert.Equal(before, await Width(page, "#sample"));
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
    public async Task Compared_pictures_have_headings_and_no_ground_below_them()
    {
        await using var page = await Open("compare?trials=fashion-tau/4,first/0", width: 400);
        Assert.Equal(["trial 4", "trial 0"], await page.Page.Locator(".compared h2 a").AllTextContentsAsync());
        Assert.True(
            await page.Page.EvaluateAsync<bool>(
                "[...document.querySelectorAll('.frame')].every(frame => frame.offsetHeight === frame.firstElementChild.offsetHeight)"
            )
        );
    }

    [Fact]
    public async Task A_tap_enlarges_the_same_place_of_all_compared_pictures_and_another_leaves()
    {
        await using var page = await Open("compare?trials=fashion-tau/4,fashion-tau/7");
        Assert.Equal(["", ""], await Enlarged());
        await Tap();
        var enlarged = await Enlarged();
        Assert.Contains("scale(3.5)", enlarged[0], StringComparison.Ordinal);
        Assert.Equal(enlarged[0], enlarged[1]);
        await Tap();
        Assert.Equal(["", ""], await Enlarged());

        Task<string[]> Enlarged() =>
            page.Page.EvaluateAsync<string[]>(
                "[...document.querySelectorAll('.frame img')].map(one => one.style.transform)"
            );

        Task Tap() =>
            page.Page.EvaluateAsync(
                """
                const picture = document.querySelector('.frame img'), box = picture.parentElement.getBoundingClientRect();
                picture.dispatchEvent(new PointerEvent('click', { pointerType: 'touch', bubbles: true, clientX: box.left + 90, clientY: box.top + 40 }));
                """
            );
    }

    private static Task<double> Width(OpenPage page, string place) =>
        page.Page.Locator(place).EvaluateAsync<double>("one => one.getBoundingClientRect().width");
}
