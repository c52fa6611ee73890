using Microsoft.Playwright;

namespace DivCo.Board.Tests;

/// <summary>The pages of a cluster that several users share.</summary>
public sealed class QueueTests(Chromium browser) : BoardInBrowser(browser)
{
    [Fact]
    public async Task The_page_of_devices_shows_who_has_them_and_who_waits()
    {
        await using var page = await Open("devices");
        await Assertions.Expect(page.Page.Locator(".sub")).ToContainTextAsync("alice has 4");
        await Assertions.Expect(page.Page.Locator(".server h2").Last).ToContainTextAsync("node rack-1 · group default");
        await Assertions
            .Expect(page.Page.Locator(".queue td"))
            .ToHaveTextAsync(["1", "fashion-tau/59", "alice", "0", "3 min", Cluster.Queue[0].Reason]);
    }

    [Fact]
    public async Task The_list_keeps_its_filters_while_it_follows_a_sweep_that_begins_to_wait()
    {
        Cluster.Revise("fashion-tau", sweep => sweep.Status.SubmittedBy = "alice");
        Cluster.Revise("photos", sweep => sweep.Status.SubmittedBy = "bob");
        await using var page = await Open("?state=queued");
        var sweeps = page.Page.Locator(".sweeps li");
        await page.Page.GetByRole(AriaRole.Link, new() { Name = "alice" }).ClickAsync();
        await Assertions.Expect(page.Page.Locator(".choices [aria-current]")).ToHaveTextAsync(["alice", "queued"]);
        await Assertions.Expect(sweeps).ToHaveCountAsync(1); // it runs, but some of its trials wait
        Cluster.Revise("fashion-tau", sweep => sweep.Status.Counts.Queued = 0);
        await Assertions.Expect(sweeps).ToHaveCountAsync(0);

        Cluster.Revise("fashion-tau", sweep => sweep.Status.DiskBytes = 2_500_000_000);
        Cluster.Revise("fashion-tau", sweep => sweep.Status.Waiting = "waiting for 2 devices");
        await Assertions.Expect(sweeps).ToContainTextAsync("waiting for 2 devices");
        await Assertions.Expect(sweeps).ToContainTextAsync("2.5 GB");
    }
}
