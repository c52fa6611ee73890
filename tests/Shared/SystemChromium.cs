using Microsoft.Playwright;

namespace DivCo.Tests;

/// <summary>The system's Chromium in headless mode.</summary>
internal static class SystemChromium
{
    private static readonly string[] _quiet =
    [
        "--no-sandbox",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--no-first-run",
        "--disable-gpu",
    ];

    public static Task<IBrowser> Launch(IPlaywright playwright) =>
        playwright.Chromium.LaunchAsync(new() { ExecutablePath = "/usr/bin/chromium", Args = _quiet });
}
