using DivCo.Api.V1;
using Google.Protobuf.WellKnownTypes;
using static Microsoft.Playwright.Assertions;

namespace DivCo.Board.Tests;

/// <summary>Trials that have failed, diverged or reported NaNs, and sweeps that have ended early.</summary>
public sealed class FailureTests(Chromium browser) : BoardInBrowser(browser)
{
    private const string HasRedPixel = """
        plot => {
          const canvas = plot.querySelector('canvas');
          const pixels = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data;
          const red = getComputedStyle(plot.parentElement.querySelector('.bad')).color;
          return pixels.some((_, i) => i % 4 === 0 && `rgb(${pixels.slice(i, i + 3).join(', ')})` === red);
        }
        """;

    [Fact]
    public async Task A_comparison_names_each_failure_and_follows_its_trials()
    {
        Cluster.Change("fashion-tau/7", trial =>
        {
            trial.State = State.Failed;
            trial.Diverged = true;
        });
        await using var page = await Open("compare?trials=fashion-tau/3, fashion-tau/7,fashion-tau/57");
        await Expect(page.Page.Locator("#keys a span")).ToHaveTextAsync(["failed", "failed, diverged", "running"]);
        await Expect(page.Page.Locator(".trial-card").First).ToContainTextAsync("loss_g became NaN at step 412");
        await Expect(page.Page.Locator(".trial-card .own").Last).ToContainTextAsync("diversity");

        Cluster.Change("fashion-tau/57", trial =>
        {
            trial.State = State.Stopped;
            trial.Step = 2000;
        });
        await page.Page.Locator("#keys", new() { HasTextString = "stopped" }).WaitForAsync();
        var plot = page.Page.Locator("#curves .plot").First;
        await plot.PressAsync("ArrowDown");
        await plot.PressAsync("ArrowDown");
        await page.Page.WaitForFunctionAsync(
            """
            () => {
              document.activeElement.dispatchEvent(new KeyboardEvent('keydown', { key: 'End' }));
              return document.querySelector('.tip b').textContent === '2000';
            }
            """
        );
    }

    [Fact]
    public async Task A_NaN_is_marked_although_its_trial_has_succeeded()
    {
        AddSearch("nan", "tau", [Value.ForNumber(1), Value.ForNumber(2)], sweep =>
            sweep.Status.Trials[1].Metrics["constructor"] = double.NaN
        );
        Cluster.History = trial =>
            from step in (int[])[10, 20, 30]
            select new MetricsReport
            {
                Step = step,
                Metrics = { [trial.Id == "nan/1" ? "constructor" : "error"] = step == 20 ? double.NaN : 1 },
            };
        await using var page = await Open("sweeps/nan");
        await Expect(page.Page.Locator("#row-1")).ToContainTextAsync("constructor is NaN");
        await Expect(page.Page.Locator("#keys a span")).ToHaveTextAsync(["best", "NaN"]);
        await Expect(page.Page.Locator("#curves figcaption small").Last).ToContainTextAsync("× NaN in step 20");
        Assert.True(await page.Page.Locator("#curves .plot").Last.EvaluateAsync<bool>(HasRedPixel));
        await page.Page.Locator("#curves .plot").Last.PressAsync("ArrowLeft");
        await Expect(page.Page.Locator(".tip:visible b")).ToHaveTextAsync(["20", "NaN"]);
        Assert.Empty(page.ConsoleMessages);
    }

    [Fact]
    public async Task What_has_diverged_is_beyond_the_axis_and_nothing_else_is()
    {
        (string Arguments, double Low, double High)[] cases =
        [
            ("[[1, 0.1], [2, 0.5], [1, 1e20]], false", 0.1, 2),
            ("[[1, 0.1], [2, 0.5], [1, 50, 1e9], [1e7, 1e12], [1e20, 1e20]], false", 0.1, 2),
            ("[[0.05, 0.04, 1e20, 1e20, 1e20, 1e20, 1e20, 1e20, 1e20, 1e20, 1e20, 1e20]], false", 0.04, 0.05),
            ("[[0.2], [0.3], [4.5e10], [7e12], [1e30]], false, 1", 0.2, 0.3),
            ("[[1, 0.1], [1, 1e20], [1e15, 1e30]], true", 0.1, 1),
            ("[[0.01, 0.02], [0.01, 0.03], [0.01, 500]], false, -1", 0.01, 500),
            ("[[1e-6], [1e-5], [0.1]], false", 1e-6, 0.1),
            ("[[0, 0, 0, 300, NaN]], false", 0, 300),
        ];
        await using var page = await Open("login");
        foreach (var (arguments, low, high) in cases)
        {
            var range = await page.Call<double[]>("range.js", "findRange", arguments);
            Assert.Equal([low, high], range);
        }
    }

    [Fact]
    public async Task The_charts_of_a_search_have_its_failed_trial_and_are_not_flattened_by_a_diverged_one()
    {
        AddSearch("wild", "tau", [.. Enumerable.Range(1, 4).Select(number => Value.ForNumber(number))], sweep =>
        {
            sweep.Status.Trials[0].EndedAt.Seconds += 1000;
            sweep.Status.Trials[1].State = State.Failed;
            sweep.Status.Trials[3].Value = 4.5e10;
        });
        await using var page = await Open("sweeps/wild");
        List<float> tops = [];

        // The first trial has ended last.
        string[][] tips =
        [
            ["1", "failed", "0.2"],
            ["2", "0.3"],
            ["3", "4.5e10"],
            ["0", "0.1"],
        ];
        await page.Page.Locator("#history").PressAsync("Home");
        foreach (var tip in tips)
        {
            await Expect(page.Page.Locator(".tip:visible b")).ToHaveTextAsync(tip);
            tops.Add(await page.Page.Locator(".tip:visible").EvaluateAsync<float>("tip => tip.offsetTop"));
            await page.Page.Keyboard.PressAsync("ArrowRight");
        }

        Assert.InRange(tops[3] - tops[1], 150, 250);
    }

    [Fact]
    public async Task Smoothing_shows_no_divergence_before_it_happened()
    {
        await using var page = await Open("login");
        var line = await page.Call<double[][]>(
            "chart.js",
            "smooth",
            "Array.from({ length: 200 }, (_, step) => [step, step < 90 ? 0.04 : 1e20]), 0.6"
        );
        Assert.Equal(90, line.First(point => point[1] > 0.05)[0]);
    }

    [Fact]
    public async Task Stopped_trials_are_not_done_and_an_ended_sweep_says_why()
    {
        Cluster.Add(FakeSweep.With(FakeSweep.Create("halted", 4), State.Stopped, step: 100));
        Cluster.Revise("first", sweep =>
        {
            sweep.Status.State = State.Succeeded;
            sweep.Status.Reason = "reached limits.max_hours (1)";
        });
        await using var page = await Open("");
        await Expect(page.Page.Locator("#sweep-halted .how")).ToContainTextAsync("0 of 4");
        await Expect(page.Page.Locator("#sweep-halted .progress rect")).ToHaveCountAsync(0);
        await page.Go($"{Address}/sweeps/first");
        await Expect(page.Page.Locator("#facts .reason")).ToHaveTextAsync("reached limits.max_hours (1)");
    }

    [Fact]
    public async Task A_wrong_address_gets_a_page_that_names_the_mistake()
    {
        await using var page = await Open("no/such/page");
        var message = page.Page.Locator(".message");
        await Expect(message).ToContainTextAsync("no/such/page");
        await page.Go($"{Address}/compare?trials=first/0,first-1");
        await Expect(message).ToContainTextAsync("first-1");
        await page.Go($"{Address}/sweeps/first/0/samples/251");
        await Expect(message).ToContainTextAsync("step 251");
    }
}
