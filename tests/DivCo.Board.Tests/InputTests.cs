using System.Text.RegularExpressions;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace DivCo.Board.Tests;

/// <summary>The pages with a finger on a phone, and with the keyboard alone.</summary>
public sealed class InputTests(Chromium browser) : BoardInBrowser(browser)
{
    [Fact]
    public async Task A_tap_reads_a_value_and_the_next_one_closes_it()
    {
        await using var page = await OpenOnPhone("sweeps/fashion-tau");
        var tip = page.Page.Locator(".tip:visible");
        foreach (var closer in (ILocator[])[tip, page.Page.Locator("h1")])
        {
            await page.Page.Locator("#curves .plot").First.TapAsync();
            await Expect(tip).ToHaveCountAsync(1);
            await closer.TapAsync();
            await Expect(tip).ToHaveCountAsync(0);
        }

        await page.Page.Locator("#open-stop").TapAsync();
        await page.Page.EvaluateAsync("scrollTo(0, 0)");
        var link = (await page.Page.Locator("nav a").Last.BoundingBoxAsync())!;
        await page.Page.Touchscreen.TapAsync(link.X + 5, link.Y + 5);
        await Expect(page.Page.Locator("#stop")).ToBeHiddenAsync();
        Assert.Equal($"{Address}/sweeps/fashion-tau", page.Page.Url);
    }

    [Fact]
    public async Task A_swipe_that_starts_on_an_axis_scrolls_and_leaves_nothing()
    {
        await using var page = await OpenOnPhone("sweeps/fashion-tau");
        await page.Page.Locator(".axis").First.ScrollIntoViewIfNeededAsync();
        var axis = (await page.Page.Locator(".axis").First.BoundingBoxAsync())!;
        var before = await page.Page.EvaluateAsync<double>("scrollY");
        var screen = await page.Page.Context.NewCDPSessionAsync(page.Page);
        foreach (
            var (type, down) in ((string, int)[])
                [("touchStart", 200), ("touchMove", 150), ("touchMove", 50), ("touchEnd", 50)]
        )
        {
            var finger = new { x = axis.X + 20, y = axis.Y + down };
            await screen.SendAsync(
                "Input.dispatchTouchEvent",
                new() { ["type"] = type, ["touchPoints"] = new[] { finger } }
            );
        }

        await page.Page.WaitForFunctionAsync("before => scrollY > before", before);
        await Expect(page.Page.Locator("#query")).ToBeEmptyAsync();
        await Expect(page.Page.Locator(".tip:visible")).ToHaveCountAsync(0);
    }

    [Theory]
    [InlineData("sweeps/fashion-tau/4", "#sample")]
    [InlineData("sweeps/fashion-tau", ".bests li")]
    [InlineData("devices", ".queue td:last-child")]
    public async Task Samples_and_reasons_are_near_the_top_of_a_phone_and_fit_its_width(string path, string place)
    {
        await using var page = await OpenOnPhone(path);
        var box = (await page.Page.Locator(place).First.BoundingBoxAsync())!;
        Assert.InRange(box.X + box.Width, 150, 390);
        Assert.InRange(box.Y, 0, 1200);
    }

    [Fact]
    public async Task The_keyboard_reads_a_curve_stays_in_a_dialog_and_compares_ticked_trials()
    {
        await using var page = await Open("sweeps/fashion-tau?q=4 7");
        var keyboard = page.Page.Keyboard;
        await page.Page.Locator("#keys a").Last.PressAsync("Tab");
        await keyboard.PressAsync("Home");
        await keyboard.PressAsync("ArrowRight");
        await Expect(page.Page.Locator(".tip:visible b").First).ToHaveTextAsync("100");
        await keyboard.PressAsync("Escape");
        await Expect(page.Page.Locator(".tip:visible")).ToHaveCountAsync(0);

        await page.Page.Locator("#open-stop").PressAsync("Enter");
        for (var press = 0; press < 4; press++)
        {
            await keyboard.PressAsync("Tab");
            await Expect(page.Page.Locator("#stop :focus")).ToHaveCountAsync(1);
        }

        await keyboard.PressAsync("Escape");
        await page.Page.GetByLabel("Compare trial 7").PressAsync("Space");
        await keyboard.PressAsync("Enter");
        await Expect(page.Page).ToHaveURLAsync(new Regex(@"/compare\?trials=fashion-tau/7$"));
    }
}
