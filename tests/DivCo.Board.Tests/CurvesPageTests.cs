using DivCo.Api.V1;
using Google.Protobuf.WellKnownTypes;
using static Microsoft.Playwright.Assertions;

namespace DivCo.Board.Tests;

/// <summary>The curves with which the pages of sweeps, trials and comparisons open.</summary>
public sealed class CurvesPageTests(Chromium browser) : BoardInBrowser(browser)
{
    private const string Names = "#curves figcaption span";

    [Fact]
    public async Task A_loop_opens_with_all_its_curves_and_has_the_same_names_and_values_on_each_page()
    {
        AddLoop(trials: 2, steps: 200);
        await using var page = await Open("sweeps/loop");
        await Expect(page.Page.Locator(Names)).ToHaveTextAsync(["error", "loss"]);
        await Expect(page.Page.Locator("#curves [data-lines='2']").Last).ToBeInViewportAsync(new() { Ratio = 1 });
        await Expect(page.Page.Locator("#keys a small")).ToHaveTextAsync(["lr=0.001", "lr=0.002"]);
        await Expect(page.Page.Locator("#table td.value")).ToHaveTextAsync(["0.0065771", "0.0065772"]);
        await Expect(page.Page.Locator("#table #row-0 td").Last).ToHaveTextAsync("1.005");
        await Expect(page.Page.Locator("main img")).ToHaveCountAsync(0);
        Assert.DoesNotContain("arguments.", await page.Page.Locator("main").InnerTextAsync(), StringComparison.Ordinal);

        await page.Go($"{Address}/sweeps/loop/0");
        await Expect(page.Page.Locator(".lead dd")).ToHaveTextAsync("0.0065771");
        await Expect(page.Page.Locator("#curves figcaption b")).ToHaveTextAsync(["0.0065771", "1.005"]);
        await Expect(page.Page.Locator("#samples")).ToBeHiddenAsync();
        await page.Go($"{Address}/");
        await page
            .Page.Locator("#sweep-loop img[data-address]")
            .WaitForAsync(new() { State = Microsoft.Playwright.WaitForSelectorState.Attached });
        Assert.Empty(page.ConsoleMessages);
    }

    [Theory]
    [InlineData("sweeps/fashion-tau", "#curves-card", ".bests", "#charts", "#table")]
    [InlineData("sweeps/fashion-tau/4", "#curves-card", "#samples", "#events")]
    public async Task Pictures_follow_the_curves(string path, params string[] places)
    {
        await using var page = await Open(path);
        List<float> tops = [];
        foreach (var place in places)
        {
            tops.Add((await page.Page.Locator(place).BoundingBoxAsync())!.Y);
        }

        Assert.Equal(tops.Order(), tops);
        await Expect(page.Page.Locator("#curves .plot").First).ToBeInViewportAsync(new() { Ratio = 1 });
    }

    [Fact]
    public async Task Smoothing_the_scale_and_the_axis_change_the_chart()
    {
        AddLoop(trials: 2, steps: 200);
        await using var page = await Open("sweeps/loop");
        await Expect(page.Page.Locator("#curves [data-lines='2']")).ToHaveCountAsync(2);
        List<string> drawings = [await ReadLastChart(page)];
        await page.Page.Locator("#smoothing").PressAsync("Home");
        drawings.Add(await ReadLastChart(page));
        await page.Page.Locator("#log").CheckAsync();
        drawings.Add(await ReadLastChart(page));
        foreach (var (axis, end) in ((string, string)[])[("time", "19 s"), ("epoch", "4")])
        {
            await page.Page.Locator("#by").SelectOptionAsync(axis);
            drawings.Add(await ReadLastChart(page));
            await PointAtEnd(page);
            await Expect(page.Page.Locator("#curves .tip:visible b")).ToHaveTextAsync([end, "200", "1.005", "1.005"]);
        }

        Assert.Distinct(drawings);
    }

    [Theory]
    [InlineData("sweeps/loop")]
    [InlineData("sweeps/loop/0")]
    public async Task Curves_grow_while_a_trial_trains(string path)
    {
        AddLoop(trials: 1, steps: 100);
        await using var page = await Open(path);
        await Expect(page.Page.Locator("#curves figcaption b").Last).ToHaveTextAsync("1.01");
        Cluster.Change("loop/0", trial =>
        {
            trial.State = State.Running;
            trial.Step = 500;
        });
        await page.Page.Locator("#curves figcaption b", new() { HasTextString = "1.002" }).WaitForAsync();
    }

    [Fact]
    public async Task Hundreds_of_metrics_have_pages_and_a_search_and_stay_live()
    {
        var names = Enumerable.Range(0, 400).Select(i => $"a layer's weights, before the update/{i:000}").ToArray();
        AddLoop(trials: 1, steps: 20, names);
        await using var page = await Open("sweeps/loop");
        await Expect(page.Page.Locator("#pages output")).ToHaveTextAsync("1–12 of 402");
        await page.Page.GetByLabel("Next metrics").ClickAsync();
        await Expect(page.Page.Locator(Names)).ToHaveTextAsync(names[11..23]);
        await page.Page.Locator("#find").FillAsync("/399");
        await Expect(page.Page.Locator(Names)).ToHaveTextAsync([names[399]]);
        await page.Page.Locator("#curves figcaption b", new() { HasTextString = "1.05" }).WaitForAsync();
        Cluster.Change("loop/0", trial => trial.Step = 40);
        await page.Page.Locator("#curves figcaption b", new() { HasTextString = "1.025" }).WaitForAsync();
        Assert.Empty(page.ConsoleMessages);

        await page.Go(page.Page.Url);
        await page.Page.Locator("#curves figcaption b", new() { HasTextString = "1.025" }).WaitForAsync();
        await Expect(page.Page.Locator(Names)).ToHaveTextAsync([names[399]]);
    }

    [Theory]
    [InlineData(200, 1000, 500_000)]
    [InlineData(1, 100_000, 30_000)]
    public async Task Many_trials_or_steps_need_few_bytes(int trials, int steps, int mostBytes)
    {
        AddLoop(trials, steps);
        await using var page = await Open("sweeps/loop");
        await page.Page.Locator($"#curves [data-lines='{trials}']").Last.WaitForAsync();
        var measures = await page.Page.EvaluateAsync<double[]>(
            """
            () => {
              const loads = performance.getEntriesByType('resource').filter(one => one.name.includes('/curves?'));
              return [loads.reduce((sum, one) => sum + one.decodedBodySize, 0), loads[0].responseEnd, loads.at(-1).responseEnd];
            }
            """
        );
        TestContext.Current.TestOutputHelper!.WriteLine(
            $"{measures[0]} bytes; the first curves after {measures[1]:0} ms, all after {measures[2]:0} ms"
        );
        Assert.InRange(measures[0], 1, mostBytes);
    }

    private static Task<string> ReadLastChart(OpenPage page) =>
        page
            .Page.Locator("#curves figure:last-child canvas")
            .First.EvaluateAsync<string>(
                "canvas => new Promise(drawn => requestAnimationFrame(() => requestAnimationFrame(() => drawn(canvas.toDataURL()))))"
            );

    private static async Task PointAtEnd(OpenPage page)
    {
        var plot = page.Page.Locator("#curves .plot").Last;
        var box = (await plot.BoundingBoxAsync())!;
        await plot.HoverAsync(
            new()
            {
                Position = new() { X = box.Width - 2, Y = box.Height - 26 },
            }
        );
    }

    /// <summary>Adds a search over <c>lr</c> without pictures. An epoch has 50 steps, and the goals of its trials only differ in the fifth digit.</summary>
    private void AddLoop(int trials, int steps, params string[] more)
    {
        var sweep = FakeSweep.Create("loop", trials, running: 0);
        sweep.Spec.Trial.Module = "train.py:main";
        sweep.Spec.Trial.BatchSize = 4;
        sweep.Spec.Trial.Shards = new() { Data = 1 };
        sweep.Spec.Trial.Loader = new() { Examples = 200 };
        sweep.Spec.Goal[0] = new() { Name = "error", Direction = "minimize" };
        sweep.Spec.Parameters.Clear();
        sweep.Spec.Parameters["arguments.lr"] = new()
        {
            Distribution = "log_uniform",
            Min = 0.001,
            Max = 1,
        };
        foreach (var (index, trial) in sweep.Status.Trials.Index())
        {
            trial.Step = steps;
            trial.Value = 0.0065771 + (index * 1e-7);
            trial.Parameters.Clear();
            trial.Parameters["arguments.lr"] = Value.ForNumber(0.001 * (index + 1));
            trial.Metrics.Clear();
            trial.Metrics.Add(more.Append("loss").ToDictionary(name => name, _ => 1 + (1.0 / steps)));
        }

        Cluster.Add(sweep);
        Cluster.HasPictures = false;
        Cluster.History = trial => Enumerable.Range(1, trial.Step / 10).Select(i => Report(trial, 10 * i, more));
    }

    private static MetricsReport Report(Trial trial, int step, string[] more)
    {
        var report = new MetricsReport
        {
            Step = step,
            At = new() { Seconds = step / 10 },
        };
        foreach (var name in more.Append("loss"))
        {
            report.Metrics[name] = 1 + (1.0 / step);
            report.Metrics[$"mean/{name}"] = 1 + (2.0 / step);
        }

        if (step % 50 == 0 || step == trial.Step)
        {
            report.Metrics["error"] = trial.Value * trial.Step / step;
        }

        return report;
    }
}
