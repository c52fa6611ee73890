using Microsoft.Playwright;

namespace DivCo.Tests;

/// <summary>The system's Chromium in headless mode.</summary>
internal static class SystemChromium
{
    /// <summary>Chromium only reads the last list of this kind, so this one repeats those of Playwright that matter here.</summary>
    private static readonly string[] _disabledFeatures =
    [
        // Each profile would start two more processes, and draw the menus of its address bar. That costs more than most pages.
        "SpareRendererForSitePerProcess",
        "WebUIOmniboxAimPopup",
        "WebUIOmniboxPopup",
        // Playwright needs these off to follow navigations.
        "AvoidCorsURLLoaderRestartOnRedirect",
        "AvoidUnnecessaryBeforeUnloadCheckSync",
        "DestroyProfileOnBrowserClose",
        "HttpsFirstBalancedModeAutoEnable",
        "HttpsUpgrades",
        "PaintHolding",
        "ThirdPartyStoragePartitioning",
        // These use the network.
        "AimEnabled",
        "LensOverlay",
        "MediaRouter",
        "NetworkTimeServiceQuerying",
        "OptimizationHints",
        "PreconnectToSearch",
    ];

    private static readonly string[] _quiet =
    [
        "--no-sandbox",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--no-first-run",
        "--disable-gpu",
        $"--disable-features={string.Join(',', _disabledFeatures)}",
    ];

    public static Task<IBrowser> Launch(IPlaywright playwright) =>
        playwright.Chromium.LaunchAsync(new() { ExecutablePath = "/usr/bin/chromium", Args = _quiet });
}
