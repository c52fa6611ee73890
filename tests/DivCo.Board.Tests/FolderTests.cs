using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using Microsoft.AspNetCore.Builder;

namespace DivCo.Board.Tests;

/// <summary>The board with results copied from another machine, without a server or its records.</summary>
[Trait("speed", "slow")]
public sealed class FolderTests(Chromium browser) : IAsyncLifetime
{
    private readonly TemporaryFolder _folder = new();
    private WebApplication _board = null!;

    public async ValueTask InitializeAsync()
    {
        var sweep = FakeSweep.UpdateSummary(FakeSweep.Create("tau", 12, running: 1));

        Write("sweep.json", ResultsJson.Write(sweep));
        Write(
            "trials/4/metrics.jsonl",
            """{"trial":"tau/4","step":10,"metrics":{"loss_g":2,"diversity":0.5}}""" + "\n"
        );
        foreach (var trial in sweep.Status.Trials)
        {
            var samples = Directory.CreateDirectory(
                Path.Combine(_folder, trial.Id.Replace("/", "/trials/"), "samples")
            );
            File.Copy(
                Path.Combine(AppContext.BaseDirectory, "pairs.png"),
                Path.Combine(samples.FullName, "step-000250.png")
            );
        }

        _board = await BoardInBrowser.Serve(new ResultsReader(_folder), sessions: null, _folder);
    }

    public async ValueTask DisposeAsync()
    {
        await _board.DisposeAsync();
        _folder.Dispose();
    }

    [Fact]
    public async Task Copied_results_are_shown_with_charts_and_pictures_and_nothing_to_press_that_needs_a_server()
    {
        await using var page = await browser.Open("", _board.Urls.Single());
        await page.Page.Locator(".sweeps h2 a").ClickAsync();
        await page.Page.Locator("#parallel[data-drawn]").WaitForAsync();
        Assert.Equal(0, await page.Page.Locator("button.act").CountAsync());
        Assert.Contains(_folder.Path, await page.Page.Locator(".source").TextContentAsync(), StringComparison.Ordinal);

        await page.Go($"{_board.Urls.Single()}/sweeps/tau/4");
        await page.Page.WaitForFunctionAsync("() => document.getElementById('sample').naturalWidth > 1000");
        await page.Page.Locator("#curves canvas").First.WaitForAsync();
        Assert.Empty(page.ConsoleMessages);
    }

    [Fact]
    public void The_folder_of_a_sweep_stands_for_its_results_folder()
    {
        Assert.Equal(_folder.Path, ResultsReader.FolderOf(Path.Combine(_folder, "tau/")));
        Assert.Equal(_folder.Path, ResultsReader.FolderOf(_folder));
    }

    private void Write(string name, string content)
    {
        var path = Path.Combine(_folder, "tau", name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, content);
    }
}
