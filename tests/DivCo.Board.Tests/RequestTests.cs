using DivCo.Cluster.Sweeps;
using Grpc.Core;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace DivCo.Board.Tests;

/// <summary>Dialogs that show the product's own plans, and answers that get lost.</summary>
public sealed class RequestTests(Chromium browser) : BoardInBrowser(browser), IDisposable
{
    private static readonly LocatorWaitForOptions _closed = new() { State = WaitForSelectorState.Hidden };

    private readonly TemporaryFolder _results = new();

    [Fact]
    public async Task More_steps_are_refused_until_the_trials_get_more_time()
    {
        var spec = UntrainedSweep.CreateSearch("s", trials: 1, steps: 50);
        spec.Limits.MaxTrialHours = 2;
        await using var page = await OpenExtension(new(_results, spec, (_, step) => step));
        await page.Page.Locator("#extend-length").FillAsync("80");
        await Expect(page.Page.Locator("#extend .plan.bad")).ToContainTextAsync("limits.max_trial_hours");
        await page.SavePicture("refusal");
        await page.Page.Keyboard.PressAsync("Enter");
        await Expect(page.Page.Locator("#extend .refusal")).ToContainTextAsync("limits.max_trial_hours");
        Assert.Equal(50, Cluster.Find("s").Spec.Trial.Steps);

        await page.Page.Locator("#extend-trial-hours").FillAsync("9");
        await Expect(page.Page.Locator("#extend .plan")).ToContainTextAsync("continues 1 trial: 1 cut short");
    }

    [Fact]
    public async Task The_dialog_says_whether_stopped_trials_continue()
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 3, steps: 20), (_, step) => step);
        sweep.State = SweepControl.Stop(sweep.State, index: null);
        await using var page = await OpenExtension(sweep);
        await page.Page.Locator("#extend-trials").FillAsync("5");
        await Expect(page.Page.Locator("#extend .plan"))
            .ToContainTextAsync("2 new trials. It doesn't continue 3 stopped");
        await page.Page.Locator("#extend-length").FillAsync("40");
        await Expect(page.Page.Locator("#extend .plan")).ToContainTextAsync("continues 3 trials: 3 stopped");
        await page.SavePicture("plan");
    }

    [Fact]
    public async Task More_hours_add_no_trials()
    {
        var spec = UntrainedSweep.CreateSearch("s", trials: 2, steps: 20);
        spec.Limits.MaxHours = 1;
        var sweep = new UntrainedSweep(_results, spec, (_, step) => step);
        sweep.State = SweepPlan.Next(sweep.State with { DecidedAt = sweep.State.DecidedAt.AddHours(1) });
        await using var page = await OpenExtension(sweep);
        await page.Page.Locator("#extend-hours").FillAsync("3");
        await Expect(page.Page.Locator("#extend code")).ToHaveTextAsync("divco extend s --set limits.max_hours=3");
        await page.Page.Keyboard.PressAsync("Enter");
        await page.Page.Locator("#extend").WaitForAsync(_closed);
        var limits = Cluster.Find("s").Spec.Limits;
        Assert.Equal((2, 3.0), (limits.MaxTrials, limits.MaxHours));
    }

    [Fact]
    public async Task A_stop_works_although_an_earlier_one_has_lost_its_answer()
    {
        await using var page = await Open("sweeps/fashion-tau/56");
        await LoseAnswer(page, "stop");
        await page.Page.Keyboard.PressAsync("Escape");
        await Send(page, "resume");
        await page.Page.Locator(".title .state.queued").WaitForAsync();
        await Send(page, "stop");
        await Expect(page.Page.Locator(".title .state")).ToHaveTextAsync("stopped");
    }

    [Fact]
    public async Task An_extension_acts_once_although_the_page_is_reloaded_before_the_retry()
    {
        await using var page = await Open("sweeps/fashion-tau");
        await LoseAnswer(page, "extend", trials: "62");
        await page.Go(page.Page.Url);
        await Send(page, "extend", trials: "62");
        await page.Page.Locator("#extend").WaitForAsync(_closed);
        Assert.Equal((2, 62), (Cluster.Requests.Count, Cluster.Find("fashion-tau").Spec.Limits.MaxTrials));
    }

    public void Dispose() => _results.Dispose();

    private static async Task Send(OpenPage page, string verb, string? trials = null)
    {
        await page.Page.Locator($"#open-{verb}").ClickAsync();
        if (trials is not null)
        {
            await page.Page.Locator("#extend-trials").FillAsync(trials);
        }

        await page.Page.Locator($"#{verb} button[type=submit]").ClickAsync();
    }

    private static async Task LoseAnswer(OpenPage page, string verb, string? trials = null)
    {
        await page.Page.RouteAsync($"**/{verb}", Lose, new() { Times = 1 });
        await Send(page, verb, trials);
        await Expect(page.Page.Locator($"#{verb} .refusal")).ToContainTextAsync("Try again");

        static async Task Lose(IRoute route)
        {
            await route.FetchAsync();
            await route.AbortAsync();
        }
    }

    private async Task<OpenPage> OpenExtension(UntrainedSweep sweep)
    {
        Cluster.Add(sweep.Finish().Show());
        Cluster.Plan = request =>
        {
            var (plan, refusal) = sweep.Plan(request);
            return plan ?? throw new RpcException(new(StatusCode.FailedPrecondition, refusal!));
        };
        var page = await Open("sweeps/s");
        await page.Page.Locator("#open-extend").ClickAsync();
        return page;
    }
}
