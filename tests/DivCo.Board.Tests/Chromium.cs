using Microsoft.Playwright;

[assembly: AssemblyFixture(typeof(DivCo.Board.Tests.Chromium))]

namespace DivCo.Board.Tests;

/// <summary>
/// The system's Chromium in headless mode. All tests share one browser process, but each test has a separate profile. The first page starts it,
/// so the quick tests need no browser.
/// </summary>
public sealed class Chromium : IAsyncDisposable
{
    private readonly Lazy<Task<IBrowser>> _browser;
    private IPlaywright? _playwright;

    public Chromium() => _browser = new(Launch);

    public async ValueTask DisposeAsync()
    {
        if (_browser is { IsValueCreated: true, Value.IsCompletedSuccessfully: true })
        {
            await (await _browser.Value).DisposeAsync();
        }

        _playwright?.Dispose();
    }

    /// <summary>Opens a page of a board in a new browser profile.</summary>
    internal async Task<OpenPage> Open(
        string path,
        string board,
        int width = 1280,
        ColorScheme theme = ColorScheme.Light,
        bool hasTouch = false
    )
    {
        var browser = await _browser.Value;
        var context = await browser.NewContextAsync(
            new()
            {
                ViewportSize = new() { Width = width, Height = 900 },
                ColorScheme = theme,
                HasTouch = hasTouch,
                ReducedMotion = ReducedMotion.Reduce,
            }
        );
        var page = new OpenPage(context, await context.NewPageAsync());
        await page.Go($"{board}/{path}");
        return page;
    }

    private async Task<IBrowser> Launch()
    {
        Assertions.SetDefaultExpectTimeout(OpenPage.Timeout);
        _playwright = await Playwright.CreateAsync();
        return await SystemChromium.Launch(_playwright);
    }
}
