using Microsoft.Playwright;

[assembly: AssemblyFixture(typeof(DivCo.Board.Tests.Chromium))]

namespace DivCo.Board.Tests;

/// <summary>The system's Chromium in headless mode. All tests share one browser process, but each test has a separate profile.</summary>
public sealed class Chromium : IAsyncLifetime
{
    private IPlaywright? _playwright;
    private IBrowser? _browser;

    public async ValueTask InitializeAsync()
    {
        Assertions.SetDefaultExpectTimeout(OpenPage.Timeout);
        _playwright = await Playwright.CreateAsync();
        _browser = await SystemChromium.Launch(_playwright);
    }

    public async ValueTask DisposeAsync()
    {
        await _browser!.DisposeAsync();
        _playwright!.Dispose();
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
        var context = await _browser!.NewContextAsync(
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
}
