using DivCo.Api.V1;
using Microsoft.Playwright;

namespace DivCo.Board.Tests;

/// <summary>The pictures on the cards, and the slider below them. The fake cluster has a picture every 250 steps.</summary>
public sealed class SliderTests(Chromium browser) : BoardInBrowser(browser)
{
    [Theory]
    [InlineData("sweeps/uneven")]
    [InlineData("compare?trials=uneven/0,uneven/1,uneven/2")]
    public async Task Cards_open_with_the_pictures_of_their_values(string path)
    {
        var sweep = FakeSweep.Create("uneven", 3, running: 0);
        sweep.Spec.Trial.Steps = 1000;
        sweep.Spec.Trial.Checkpoint.Every = 660;
        Advance(sweep.Status.Trials[0], State.Succeeded, step: 1500, measured: 1500);
        Advance(sweep.Status.Trials[1], State.Stopped, step: 500, measured: 500);
        Advance(sweep.Status.Trials[2], State.Running, step: 1000, measured: 750);
        Cluster.Add(sweep);

        await using var page = await Open(path);
        await Shows(page, "each trial's result", 1500, 500, 750);
        await page.Page.Locator("#step").PressAsync("ArrowLeft");
        await page.Page.Locator("#step").PressAsync("ArrowLeft");
        await Shows(page, "step 1250, if available", 1250, 500, 1000);
        await page.Page.Locator("#step").PressAsync("Home");
        await Shows(page, "step 250", 250, 250, 250);
        var early = FakeSweep.HistoryOf(sweep.Status.Trials[0]).Single(report => report.Step == 250).Metrics[
            "diversity"
        ];
        await Assertions
            .Expect(page.Page.Locator("[data-trial='uneven/0'] .value:visible"))
            .ToHaveTextAsync(Pages.DisplayText.Number(early));
        await page.Page.Locator("#step").PressAsync("End");
        await Shows(page, "each trial's result", 1500, 500, 750);
        Assert.Empty(page.ConsoleMessages);
    }

    [Fact]
    public async Task The_slider_appears_and_follows_a_running_trial_until_the_user_chooses_a_step()
    {
        var sweep = FakeSweep.Create("young", 1, running: 0);
        sweep.Status.Trials[0].ClearValue();
        Cluster.Add(sweep);
        await using var page = await Open("sweeps/young");
        var slider = page.Page.Locator("#step");
        await Assertions.Expect(slider).ToBeHiddenAsync();

        await Reach(500);
        await Assertions.Expect(slider).ToBeVisibleAsync();
        await Reach(750);
        await Shows(page, "each trial's result", 750);
        await slider.PressAsync("ArrowLeft");
        await Reach(1000);
        await Shows(page, "step 750", 750);

        Task Reach(int step)
        {
            Cluster.Change("young/0", trial => Advance(trial, State.Running, step, measured: step));
            return page.Page.Locator($"#step[max='{step / FakeSweep.Every}']").WaitForAsync();
        }
    }

    [Fact]
    public async Task Play_has_a_pause()
    {
        await using var page = await Open("sweeps/fashion-tau/4");
        await page.Page.Clock.InstallAsync();
        await page.Page.Clock.PauseAtAsync(TimeProvider.System.GetUtcNow().UtcDateTime.AddHours(1));
        await page.Page.GetByLabel("Play").ClickAsync();
        await page.Page.GetByLabel("Pause").ClickAsync();
        await page.Page.Clock.RunForAsync(2000);
        await Assertions.Expect(page.Page.Locator("output[for=step]")).ToHaveTextAsync("step 250");
    }

    private static void Advance(Trial trial, State state, int step, int measured)
    {
        trial.State = state;
        trial.Step = step;
        trial.Value = 0.5;
        trial.BestStep = measured;
    }

    private static async Task Shows(OpenPage page, string label, params int[] steps)
    {
        await Assertions.Expect(page.Page.Locator("output[for=step]")).ToHaveTextAsync(label);
        foreach (var (trial, step) in steps.Index())
        {
            await Assertions
                .Expect(page.Page.Locator($"img[data-address*='/{trial}/samples/{step}/']"))
                .ToHaveCountAsync(1);
        }
    }
}
