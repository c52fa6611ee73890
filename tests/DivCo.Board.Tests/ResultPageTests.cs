using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using Microsoft.AspNetCore.Builder;
using static Microsoft.Playwright.Assertions;

namespace DivCo.Board.Tests;

/// <summary>The results of a loop without pictures, from the product's own decisions and files.</summary>
[Trait("speed", "slow")]
public sealed class ResultPageTests(Chromium browser) : IAsyncLifetime
{
    private readonly TemporaryFolder _results = new();
    private WebApplication _board = null!;

    public async ValueTask InitializeAsync() =>
        _board = await BoardInBrowser.Serve(new ResultsReader(_results), sessions: null, _results);

    public async ValueTask DisposeAsync()
    {
        await _board.DisposeAsync();
        _results.Dispose();
    }

    [Fact]
    public async Task After_asha_the_page_names_the_best_trial_and_the_setting_that_matters()
    {
        var spec = UntrainedSweep.CreateSearch("s", trials: 14, steps: 90);
        spec.EarlyTerminate = new()
        {
            Type = "asha",
            MinSteps = 10,
            Eta = 3,
        };
        spec.Confirm = true;
        var sweep = new UntrainedSweep(_results, spec, (trial, step) =>
            0.5 + (UntrainedSweep.ReadRate(trial) * step / 300)
        );
        var status = sweep.Finish().Show().Status;
        await using var page = await Open("sweeps/s?by=time");
        await Expect(page.Page.Locator("#winner a")).ToHaveAttributeAsync("href", $"sweeps/{status.Best}");
        await Expect(page.Page.Locator(".trial-card")).ToHaveCountAsync(0);
        await Expect(page.Page.Locator("#explained")).ToHaveTextAsync("the ranks");
        var share = await page.Page.Locator("#slices meter").EvaluateAsync<double>("meter => meter.value");
        Assert.InRange(share, 0.7, 1);
        await page.SavePicture("asha");

        var pruned = status.Trials.First(trial => trial.HasPrunedStep);
        await page.Page.Locator("#query").FillAsync($"trial {Pages.DisplayText.Index(pruned)}");
        await page.Page.Locator("#table tbody a").ClickAsync();
        await Expect(page.Page.Locator("#pruned")).ToContainTextAsync($"step {pruned.PrunedStep}");
        await Expect(page.Page.Locator("#by")).ToHaveValueAsync("time");
        await page.SavePicture("pruned");
    }

    [Fact]
    public async Task After_confirm_the_legend_and_the_table_lead_with_the_winner_although_the_loser_has_the_best_value()
    {
        var spec = UntrainedSweep.CreateSearch("s", trials: 2, steps: 10);
        spec.Confirm = true;
        var sweep = new UntrainedSweep(_results, spec, (trial, _) => trial.Repeats switch
            {
                null => 0.9 - (0.3 * trial.Index),
                var origin => 0.5 + (0.2 * origin.Value) + (trial.Index / 1000.0),
            });
        Assert.Equal("s/9", sweep.Finish().Show().Status.Best);
        await using var page = await Open("sweeps/s");
        await Expect(page.Page.Locator("#keys a").First).ToContainTextAsync("trial 9best0.709at step 10");
        await Expect(page.Page.Locator("#table tbody td:has(a)").First).ToHaveTextAsync("9best");
        await page.SavePicture("confirm");
    }

    [Fact]
    public async Task Each_value_has_its_step_and_a_failed_trial_has_no_later_loss_in_its_result()
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 2, steps: 30), (_, step) =>
            step == 10 ? 0.8 : 0.6
        );
        sweep.Advance(sweep.State.Trials[1], TrialPhase.Failed);
        var lines = TrialsCsv.Write(sweep.Finish().Show().Status.Trials).Split('\n');
        Assert.Equal("0.1", lines[0].Split(',').Zip(lines[2].Split(',')).ToDictionary()["at_best_step.loss"]);

        await using var page = await Open("sweeps/s");
        await Expect(page.Page.Locator("#row-1 td").Nth(-2)).ToHaveTextAsync("0.1");
        await page.Go($"{_board.Urls.Single()}/sweeps/s/0");
        await Expect(page.Page.Locator(".facts :is(.lead, .result)"))
            .ToHaveTextAsync(["accuracy at step 100.8", "seen at step 1010"]);
        await Expect(page.Page.Locator("#curves figcaption", new() { HasText = "seen" }))
            .ToHaveTextAsync("seen30last, in step 30");
        await page.SavePicture("steps");
    }

    [Fact]
    public async Task A_deleted_trial_says_so_and_a_folder_offers_no_devices()
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 3, steps: 10), (trial, _) =>
            trial.Index
        );
        sweep.Finish().Folder.DeleteTrials(new() { Trials = { 2 }, OnlyCheckpoints = true });
        await using var page = await Open("sweeps/s");
        await Expect(page.Page.Locator("#winner a")).ToHaveTextAsync("trial 1");
        await Expect(page.Page.Locator("#verdict code")).ToContainTextAsync($"--confirm --results {_results.Path}");
        await Expect(page.Page.Locator("nav a")).ToHaveTextAsync(["Sweeps", "Compare"]);
        await page.Go($"{_board.Urls.Single()}/sweeps/s/2");
        await Expect(page.Page.Locator(".title .state")).ToHaveTextAsync("succeeded, deleted");
    }

    [Fact]
    public async Task One_validation_that_is_not_a_number_has_a_mark()
    {
        new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 1, steps: 30), (_, step) =>
            step == 20 ? double.NaN : step
        ).Finish();
        await using var page = await Open("sweeps/s?q=NaN");
        await Expect(page.Page.Locator("#table .why small")).ToContainTextAsync("at step 20");
        await Expect(page.Page.Locator("#curves figcaption").First).ToContainTextAsync("NaN in step 20");
        await page.SavePicture("nan");
    }

    private Task<OpenPage> Open(string path) => browser.Open(path, _board.Urls.Single());
}
