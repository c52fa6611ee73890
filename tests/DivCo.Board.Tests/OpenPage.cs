using Deque.AxeCore.Playwright;
using Microsoft.Playwright;

namespace DivCo.Board.Tests;

/// <summary>A browser page with the errors and warnings from its console.</summary>
internal sealed class OpenPage : IAsyncDisposable
{
    /// <summary>Milliseconds after which a wait fails. It allows for a busy machine.</summary>
    public const int Timeout = 60_000;

    private readonly IBrowserContext _context;
    private readonly List<string> _consoleMessages = [];

    public OpenPage(IBrowserContext context, IPage page)
    {
        _context = context;
        Page = page;
        page.SetDefaultTimeout(Timeout);
        page.Console += (_, message) =>
        {
            if (message.Type is "error" or "warning")
            {
                _consoleMessages.Add(message.Text);
            }
        };
        page.PageError += (_, error) => _consoleMessages.Add(error);
    }

    public IPage Page { get; }

    public IReadOnlyList<string> ConsoleMessages => _consoleMessages;

    /// <summary>Opens an address and waits until the page's script is ready, and has drawn its charts.</summary>
    public async Task Go(string address)
    {
        await Page.GotoAsync(address);
        await Page.Locator("body[data-ready]").WaitForAsync(new() { State = WaitForSelectorState.Attached });

        // A chart draws in the next frame, and ignores keys until then.
        await Page.EvaluateAsync("new Promise(requestAnimationFrame)");
    }

    /// <summary>Calls a function of one of the page's scripts. The arguments are JavaScript.</summary>
    public Task<T> Call<T>(string script, string function, string arguments) =>
        Page.EvaluateAsync<T>(
            $"async () => (await import(document.querySelector('script[src*=frame]').src.replace('frame.js', '{script}'))).{function}({arguments})"
        );

    /// <summary>Opens another tab with the same address in the same browser.</summary>
    public async Task<OpenPage> OpenSecondTab()
    {
        var tab = new OpenPage(_context, await _context.NewPageAsync());
        await tab.Go(Page.Url);
        return tab;
    }

    public async Task<IEnumerable<string>> Faults() =>
        (await Page.RunAxe()).Violations.SelectMany(fault =>
            fault.Nodes.Select(node => $"{fault.Id}: {node.Html} ({fault.Help})")
        );

    /// <summary>Returns the number of bytes transferred for this page, without pictures and curves.</summary>
    public Task<int> CountLoadedBytes() =>
        Page.EvaluateAsync<int>(
            """
            ['navigation', 'resource'].flatMap(kind => performance.getEntriesByType(kind)).filter(one => !one.name.includes('/samples/') && !one.name.includes('/curves?')).reduce((sum, one) => sum + one.transferSize, 0)
            """
        );

    /// <summary>Saves a picture of the page in the folder that <c>DIVCO_TEST_PICTURES</c> names. Does nothing without it.</summary>
    public async Task SavePicture(string name)
    {
        if (Environment.GetEnvironmentVariable("DIVCO_TEST_PICTURES") is { } folder)
        {
            await Page.ScreenshotAsync(new() { Path = Path.Combine(folder, $"{name}.png"), FullPage = true });
        }
    }

    public async Task<bool> IsWiderThanTheScreen() =>
        await Page.EvaluateAsync<bool>("document.documentElement.scrollWidth > document.documentElement.clientWidth");

    public ValueTask DisposeAsync() => new(_context.CloseAsync());
}
