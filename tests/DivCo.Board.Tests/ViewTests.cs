using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace DivCo.Board.Tests;

/// <summary>The filter, and the other choices that a page keeps in its address.</summary>
public sealed class ViewTests(Chromium browser) : BoardInBrowser(browser)
{
    private const string ReadView = """
        () => JSON.stringify([
          [...document.querySelectorAll('#keys a')].map(key => key.textContent + key.firstChild.style.background),
          [...document.querySelectorAll('#table tbody input')].map(tick => tick.ariaLabel + tick.checked),
          query.value, log.checked, by.value, smoothing.value, step.value, compare.href,
        ])
        """;

    [Fact]
    public async Task A_link_shows_another_browser_the_same_view_with_the_same_colours()
    {
        await using var page = await Open("sweeps/fashion-tau");
        await page.Page.Locator("#query").FillAsync("tau:0.8..");
        await page.Page.Locator("#log").CheckAsync();
        await page.Page.Locator("#by").SelectOptionAsync("time");
        await page.Page.Locator("#smoothing").PressAsync("Home");
        await page.Page.Locator("#step").PressAsync("Home");
        await page.Page.GetByRole(AriaRole.Button, new() { Name = "radius" }).ClickAsync();
        await page.Page.Locator("#table tbody input").Nth(2).CheckAsync();

        await using var other = await Open(page.Page.Url[(Address.Length + 1)..]);
        Assert.Equal(await page.Page.EvaluateAsync<string>(ReadView), await other.Page.EvaluateAsync<string>(ReadView));
    }

    [Fact]
    public async Task The_filter_reads_what_the_page_shows_and_names_an_unknown_word()
    {
        var pair = ArgumentValue.ForTuple([Value.ForNumber(64), Value.ForNumber(64)]);
        AddSearch("odd", "arguments.kind", [Value.ForString("rms"), Value.ForString("rms prop"), pair], sweep =>
        {
            sweep.Status.Trials[0].Metrics["val loss"] = -0.020948;
            sweep.Status.Trials[1].Metrics["val"] = 3;
            sweep.Status.Trials[2].Metrics["mAP@0.5:0.95"] = 0.4;
        });
        await using var page = await Open("sweeps/odd");
        (string Filter, string[] Trials)[] cases =
        [
            ("kind:rms prop", ["1"]),
            ("kind=rms succeeded", ["0"]),
            ("kind:(64, 64) kind:rms", ["0", "2"]),
            ("error=0.1, 0.3", ["0", "2"]),
            ("val loss:−0.02095", ["0"]),
            ("val loss:..-0.02095", ["0"]),
            ("mAP@0.5:0.95:0.3..", ["2"]),
            ("trial 1 0.2 kind=rms prop", ["1"]),
            ("time:1 min 18 s 0 2", ["0", "2"]),
        ];
        foreach (var (filter, trials) in cases)
        {
            await page.Page.Locator("#query").FillAsync(filter);
            await Expect(page.Page.Locator("#shown")).ToHaveTextAsync($"{trials.Length} of 3");
            await Expect(page.Page.Locator("#table tbody a")).ToHaveTextAsync(trials);
        }

        await page.Page.Locator("#query").FillAsync("tua:0.3..");
        await Expect(page.Page.Locator("#shown")).ToHaveTextAsync("unknown filter: tua:0.3..");

        await page.Page.Locator("#query").FillAsync("");
        await page.Page.Locator(".axis").First.HoverAsync();
        var axis = (await page.Page.Locator(".axis").First.BoundingBoxAsync())!;
        await page.Page.Mouse.MoveAsync(axis.X + 20, axis.Y + (axis.Height * 0.7f));
        await page.Page.Mouse.DownAsync();
        await page.Page.Mouse.MoveAsync(axis.X + 20, axis.Y);
        await Expect(page.Page.Locator("#query")).ToHaveValueAsync("kind:rms prop kind:(64, 64)");
    }

    [Fact]
    public async Task The_address_gets_the_last_of_many_fast_changes_without_a_flood()
    {
        await using var page = await Open("sweeps/first");
        var writes = await page.Page.EvaluateAsync<int>(
            """
            () => {
              let count = 0;
              navigation.addEventListener('currententrychange', () => count++);
              for (let step = 1; step <= 300; step++) {
                query.value = `step:..${step}`;
                query.oninput();
              }
              return count;
            }
            """
        );
        Assert.InRange(writes, 1, 50);
        await page.Page.WaitForURLAsync(address => address.EndsWith("..300", StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_value_is_only_rounded_once()
    {
        AddSearch("tie", "tau", [Value.ForNumber(1)], sweep => sweep.Status.Trials[0].Metrics["share"] = 0.495749999);
        await using var page = await Open("sweeps/tie");
        await Expect(page.Page.Locator("#row-0 td").Last).ToHaveTextAsync("0.4957");
    }

    [Fact]
    public async Task Close_settings_stay_apart_on_every_page()
    {
        AddSearch(
            "ema",
            "arguments.ema_decay",
            [Value.ForNumber(0.9999), Value.ForNumber(0.99999), Value.ForNumber(0.999999)]
        );
        await using var page = await Open("sweeps/ema?q=ema_decay=0.99999");
        await Expect(page.Page.Locator("#keys a small")).ToHaveTextAsync(["ema_decay=0.99999"]);
        await page.Go($"{Address}/compare?trials=ema/1,ema/2");
        await Expect(page.Page.Locator("table.settings td")).ToHaveTextAsync(["0.99999", "0.999999"]);
    }

    [Fact]
    public async Task A_whole_float_has_its_point_in_the_legend_the_table_and_the_card()
    {
        var thirty = Value.ForStruct(new() { Fields = { ["float"] = Value.ForString("30.0") } });
        AddSearch("rates", "arguments.lr", [thirty, Value.ForNumber(0.1)]);
        await using var page = await Open("sweeps/rates?q=lr=30.0");
        await Expect(page.Page.Locator("#keys a small")).ToHaveTextAsync(["lr=30.0"]);
        await Expect(page.Page.Locator("#row-0 td.value + td")).ToHaveTextAsync("30.0");
        await Expect(page.Page.Locator(".bests .settings b").First).ToHaveTextAsync("30.0");
    }

    [Fact]
    public async Task The_table_has_the_metrics_of_the_best_step_and_the_csv_file_also_the_last_ones()
    {
        AddSearch("overfit", "tau", [Value.ForNumber(1)], sweep =>
        {
            var trial = sweep.Status.Trials[0];
            trial.Metrics["accuracy"] = 0.25;
            trial.BestStep = 500;
            trial.BestCheckpoint = new() { Step = 500, Metrics = { ["accuracy"] = 0.75 } };
        });
        await using var page = await Open("sweeps/overfit");
        await Expect(page.Page.Locator("#row-0 td").Last).ToHaveTextAsync("0.75");
        await Expect(page.Page.Locator("#best-metrics")).ToBeVisibleAsync();

        var lines = TrialsCsv.Write(Cluster.Find("overfit").Status.Trials).Split('\n');
        var cells = lines[0].Split(',').Zip(lines[1].Split(',')).ToDictionary();
        Assert.Equal(("0.25", "0.75"), (cells["metrics.accuracy"], cells["at_best_step.accuracy"]));
    }

    [Fact]
    public async Task The_csv_file_has_the_trials_that_match_the_filter_and_no_formula()
    {
        Cluster.Change("fashion-tau/4", trial => trial.Reason = "=1+1");
        await using var page = await Open("sweeps/fashion-tau?q=4 7");
        var file = await page.Page.RunAndWaitForDownloadAsync(() => page.Page.Locator("#csv").ClickAsync());
        var lines = await File.ReadAllLinesAsync(await file.PathAsync(), TestContext.Current.CancellationToken);
        Assert.Equal("fashion-tau-trials.csv", file.SuggestedFilename);
        Assert.Equal(["trial", "4", "7"], lines.Select(line => line.Split(',')[1]));
        Assert.Contains("'=1+1", lines[1].Split(','));
        var bytes = await File.ReadAllBytesAsync(await file.PathAsync(), TestContext.Current.CancellationToken);
        Assert.Equal([0xEF, 0xBB, 0xBF], bytes[..3]);
    }

    [Fact]
    public async Task The_baseline_has_its_name_and_a_card_although_it_is_the_worst()
    {
        AddSearch(
            "weights",
            "lambda_contra",
            [.. Enumerable.Range(0, 7).Reverse().Select(weight => Value.ForNumber(weight))],
            sweep => sweep.Status.Trials[6].IsBaseline = true
        );
        await using var page = await Open("sweeps/weights?q=baseline");
        await Expect(page.Page.Locator(".bests .name").Nth(5)).ToHaveTextAsync("trial 6 baseline");
        await Expect(page.Page.Locator("#table .why small")).ToHaveTextAsync(["baseline"]);
    }

    [Fact]
    public async Task The_page_follows_the_ranks_of_running_trials_and_marks_their_best_steps()
    {
        AddSearch("race", "tau", [Value.ForNumber(1), Value.ForNumber(2)], sweep =>
        {
            FakeSweep.With(sweep, State.Running, step: 1000);
            sweep.Status.Trials[1].BestStep = 500;
        });
        Cluster.History = trial => [new() { Step = 500, Metrics = { ["error"] = trial.Value } }];
        await using var page = await Open("sweeps/race");

        // At the step that both have reached, the trial with the worse value leads. Neither has a new revision.
        Cluster.Revise("race", sweep => (sweep.Status.Trials[0].Rank, sweep.Status.Trials[1].Rank) = (2, 1));
        await page.Page.Locator("#keys a:first-child", new() { HasTextString = "trial 1" }).WaitForAsync();
        await Expect(page.Page.Locator("#table tbody a")).ToHaveTextAsync(["1", "0"]);
        await Expect(page.Page.Locator(".bests li:first-child .own")).ToHaveTextAsync("0.2 error at step 500");
        await page.Page.Locator("#curves .plot").PressAsync("End");
        await Expect(page.Page.Locator(".tip:visible span")).ToHaveTextAsync(["step", "trial 1, best step", "trial 0"]);
    }
}
