using DivCo.Api.V1;
using Microsoft.Playwright;

namespace DivCo.Board.Tests;

/// <summary>Every page on wide and narrow screens, in light and dark mode, with its real content security policy.</summary>
public sealed class PagesTests(Chromium browser) : BoardInBrowser(browser)
{
    [Theory]
    [InlineData("")]
    [InlineData("sweeps/fashion-tau")]
    [InlineData("sweeps/fashion-tau/4")]
    [InlineData("compare?trials=fashion-tau/4,fashion-tau/7,first/0")]
    [InlineData("devices")]
    public async Task A_page_fits_the_screen_is_accessible_and_has_no_errors(string path)
    {
        await using var page = await Open(path);
        await AssertFaultless(page, 1280, ColorScheme.Light);
    }

    [Theory]
    [InlineData("")]
    [InlineData("sweeps/fashion-tau")]
    [InlineData("sweeps/fashion-tau/4")]
    [InlineData("compare?trials=fashion-tau/4,fashion-tau/7,first/0")]
    [InlineData("devices")]
    [Trait("speed", "long")]
    public async Task A_page_also_works_on_a_phone_in_dark_mode(string path)
    {
        await using var page = await Open(path);
        await AssertFaultless(page, 360, ColorScheme.Dark);
    }

    [Theory]
    [InlineData("sweeps/fashion-tau/5")]
    [InlineData("sweeps/fashion-tau/59")]
    [InlineData("sweeps/photos")]
    [InlineData("sweeps/photos/0")]
    [InlineData("sweeps/nobody-knows")]
    [InlineData("login")]
    [InlineData("no/such/page")]
    [Trait("speed", "long")]
    public async Task The_other_pages_fit_the_screen_are_accessible_and_have_no_errors(string path)
    {
        await using var page = await Open(path);
        await AssertFaultless(page, 1280, ColorScheme.Light);
        await AssertFaultless(page, 360, ColorScheme.Dark);
    }

    [Fact]
    public async Task A_sweep_says_who_submitted_it_and_where_its_time_went()
    {
        await using var page = await Open("sweeps/fashion-tau");
        var facts = page.Page.Locator("#facts .sub");
        await Assertions.Expect(facts.Nth(0)).ToContainTextAsync($" by {FakeCluster.Caller} (vision)");
        await Assertions
            .Expect(facts.Nth(1))
            .ToHaveTextAsync(
                "Time of all trials: 2 h 5 min waiting for devices · 25 h 0 min training · 1 min 1 s repeating lost steps · 50.00 device-hours"
            );
    }

    [Fact]
    public async Task A_trial_that_ended_well_but_is_of_no_use_says_so()
    {
        await using var page = await Open("sweeps/fashion-tau/9");
        await Assertions.Expect(page.Page.Locator(".state").First).ToHaveTextAsync("succeeded");
        await Assertions
            .Expect(page.Page.Locator(".reason.failed"))
            .ToHaveTextAsync("collapsed at step 300: loss_d became NaN or infinite");
    }

    [Fact]
    public async Task A_trial_that_diverged_shows_its_skips_and_offers_no_resume()
    {
        var sweep = FakeSweep.Create("diverged", 1, running: 0);
        var trial = sweep.Status.Trials[0];
        trial.State = State.Failed;
        trial.Diverged = true;
        trial.Skips.Add(
            new TrialSkip
            {
                Step = 118,
                Update = "g",

                Explanation = "Step 118 skipped the update g, because of <take-137>.wav.\nIt began in line 29.",
            }
        );
        Cluster.Add(sweep);
        await using var page = await Open("sweeps/diverged/0");

        Assert.Mentions(await page.Page.Locator("#skips").InnerTextAsync(), "118", "<take-137>.wav", "line 29");
        await Assertions.Expect(page.Page.GetByRole(AriaRole.Button, new() { Name = "Resume" })).ToHaveCountAsync(0);
        Assert.Empty(await page.Faults());
    }

    [Fact]
    public async Task A_sweep_of_one_trial_has_no_charts_that_compare_trials()
    {
        await using var page = await Open("sweeps/first");
        await Assertions.Expect(page.Page.Locator("#curves canvas").First).ToBeVisibleAsync();
        await Assertions.Expect(page.Page.Locator("#parallel-card")).ToBeHiddenAsync();
        await Assertions.Expect(page.Page.Locator("#history")).ToBeHiddenAsync();
    }

    [Fact]
    public async Task Settings_with_seeds_get_one_row_and_one_card_while_the_charts_follow_single_values()
    {
        var sweep = FakeSweep.Create("close", 4, running: 0);
        var ranked = sweep.Status.Trials.Index().OrderBy(trial => trial.Item.Rank).ToList();
        foreach (var (trial, value) in ranked.Zip<(int Index, Trial Item), double>([2, 3, 1, 9]))
        {
            trial.Item.State = State.Succeeded;
            trial.Item.Value = value;
        }

        sweep.Status.Verdict = "tau=1 isn't clearly better";
        sweep.Status.Means.AddRange(
            from seeds in ranked.Chunk(2)
            select new SeedMean
            {
                Trials = { seeds.Select(trial => trial.Index) },
                Seeds = 2,
                Mean = seeds.Average(trial => trial.Item.Value),
                Error = 0.5,
            }
        );
        Cluster.Add(sweep);
        await using var page = await Open("sweeps/close");
        await Assertions.Expect(page.Page.Locator("#verdict")).ToContainTextAsync(sweep.Status.Verdict);
        await Assertions.Expect(page.Page.Locator("#means tbody b")).ToHaveTextAsync(["2.5 ± 0.5", "5 ± 0.5"]);
        await Assertions.Expect(page.Page.Locator(".bests li")).ToHaveCountAsync(2);

        // The table and the colours share one order. This sweep maximizes its goal.
        string[] byValue = [.. ranked.OrderByDescending(trial => trial.Item.Value).Select(trial => $"{trial.Index}")];
        await Assertions.Expect(page.Page.Locator("#table tbody a")).ToHaveTextAsync(byValue);
    }

    [Fact]
    public async Task No_page_shows_an_image_distance_of_minus_zero()
    {
        var sweep = FakeSweep.Create("distance", 1, running: 0);
        sweep.Spec.Goal[0].Name = "image_distance";
        sweep.Spec.Goal[0].Direction = "minimize";
        sweep.Status.Trials[0].Value = -0.001;
        Cluster.Add(sweep);
        await using var page = await Open("login");
        foreach (var path in (string[])["sweeps/distance", "sweeps/distance/0", "compare?trials=distance/0,first/0"])
        {
            await page.Go($"{Address}/{path}");
            Assert.DoesNotMatch(@"\u22120\.00(?!\d)", await page.Page.Locator("main").InnerTextAsync());
        }
    }

    [Fact]
    public async Task A_failed_sweep_says_why_instead_of_showing_empty_charts()
    {
        await using var page = await Open("sweeps/photos");
        await Assertions
            .Expect(page.Page.Locator(".troubles .reason"))
            .ToHaveTextAsync([
                "loss_adv became NaN at step 5: the training has diverged; lower optimizer.lr (now 1) or the weights of the losses",
                "out of GPU memory: needed 2 GiB, but only 1 GiB of 24 GiB is free",
            ]);
        await Assertions
            .Expect(page.Page.Locator(".troubles .sub").First)
            .ToHaveTextAsync("trial 0, trial 2, log of trial 0");
        Assert.Equal(0, await page.Page.Locator("canvas:visible").CountAsync());

        // Once a trial reports values, the charts appear without a reload.
        Cluster.Change("photos/1", trial =>
        {
            trial.State = State.Running;
            trial.Step = 300;
            trial.Value = 0.4;
        });
        await page.Page.Locator("#parallel canvas").First.WaitForAsync();
    }

    /// <summary>Measures the processor time of the page's main thread for the largest sweep. Wall time would depend on the machine's load.</summary>
    [Fact(Explicit = true)]
    public async Task Ten_thousand_trials_are_drawn_with_a_second_of_work()
    {
        Cluster.Add(FakeSweep.Create("largest", 10_000, running: 6));
        await using var page = await Open("devices");
        var session = await page.Page.Context.NewCDPSessionAsync(page.Page);
        await session.SendAsync("Performance.enable", new() { ["timeDomain"] = "threadTicks" });
        var before = await Work();
        await page.Go($"{Address}/sweeps/largest");
        await page.Page.Locator("#parallel[data-drawn]").WaitForAsync();
        var work = await Work() - before;
        TestContext.Current.TestOutputHelper!.WriteLine(
            $"{work:0.00} s of work, {await page.CountLoadedBytes() / 1000} kB without pictures"
        );
        Assert.InRange(work, 0, 1);

        async Task<double> Work() =>
            (await session.SendAsync("Performance.getMetrics"))!
                .Value.GetProperty("metrics")
                .EnumerateArray()
                .Single(metric => metric.GetProperty("name").GetString() == "TaskDuration")
                .GetProperty("value")
                .GetDouble();
    }

    /// <summary>Saves pictures of all pages in artifacts/board.</summary>
    [Fact(Explicit = true)]
    public async Task Pictures()
    {
        var folder = Directory
            .CreateDirectory(Path.Combine(AppContext.BaseDirectory, "../../../../../../artifacts/board"))
            .FullName;
        Cluster.Add(FakeSweep.ByImageDistance(FakeSweep.Create("contrastive-search", 10_000, running: 6)));
        Cluster.Add(FakeSweep.Create("objectives", 240, withWords: true));
        (string Name, string Path)[] pages =
        [
            ("sweeps", ""),
            ("sweep", "sweeps/contrastive-search"),
            ("words", "sweeps/objectives"),
            ("small", "sweeps/fashion-tau"),
            ("login", "login"),
            ("trial", "sweeps/fashion-tau/4"),
            ("paused", "sweeps/fashion-tau/5"),
            ("failed", "sweeps/photos"),
            ("failed-trial", "sweeps/photos/0"),
            ("compare", "compare?trials=fashion-tau/4,fashion-tau/7,first/0"),
            ("devices", "devices"),
            ("nothing", "sweeps/nobody-knows"),
        ];
        foreach (var (name, path) in pages)
        {
            foreach (
                var (kind, width, theme) in new[]
                {
                    ("light", 1280, ColorScheme.Light),
                    ("dark", 1280, ColorScheme.Dark),
                    ("phone", 400, ColorScheme.Light),
                }
            )
            {
                await using var page = await Open(path, width, theme);
                await page.Page.WaitForTimeoutAsync(1500);
                await page.Page.ScreenshotAsync(
                    new() { Path = Path.Combine(folder, $"{name}-{kind}.png"), FullPage = true }
                );
            }
        }
    }

    private static async Task AssertFaultless(OpenPage page, int width, ColorScheme theme)
    {
        await page.Page.SetViewportSizeAsync(width, 800);
        await page.Page.EmulateMediaAsync(new() { ColorScheme = theme });
        Assert.Empty(await page.Faults());
        Assert.False(await page.IsWiderThanTheScreen(), $"{page.Page.Url} is wider than {width} px");

        // The browser logs every response with an error status. An error page itself has such a status.
        Assert.DoesNotContain(page.ConsoleMessages, text =>
            !text.Contains("the server responded with a status of 40", StringComparison.Ordinal)
        );
    }
}
