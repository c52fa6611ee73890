using Google.Protobuf.WellKnownTypes;

namespace DivCo.Board.Tests;

/// <summary>The range and the labels of chart axes.</summary>
public sealed class AxisTests(Chromium browser) : BoardInBrowser(browser)
{
    private const string Import =
        "const load = name => import(document.querySelector('script[src*=frame]').src.replace('frame.js', name));";

    [Fact]
    public async Task Axes_include_trials_outside_a_narrowed_space()
    {
        var sweep = FakeSweep.Create("narrowed", 20, running: 0, withWords: true);
        sweep.Spec.Parameters["tau"].Min = 0.5;
        sweep.Spec.Parameters["tau"].Max = 0.6;
        sweep.Spec.Parameters["diversity_loss"].Values.Clear();
        sweep.Spec.Parameters["diversity_loss"].Values.Add([Value.ForString("divco"), Value.ForString("none")]);
        Cluster.Add(sweep);
        await using var page = await Open("sweeps/narrowed");
        var outside = await page.Page.EvaluateAsync<string[]>(
            $$"""
            async () => {
              {{Import}}
              const { Trials } = await load('trials.js'), trials = new Trials(await (await fetch('sweeps/narrowed/trials')).json());
              return trials.axes.filter(axis => trials.all.map(axis.read).some(value => !(value >= axis.min && value <= axis.max))).map(axis => axis.name);
            }
            """
        );
        Assert.Empty(outside);
    }

    /// <summary>The range from 1.1 to 1.3 contains none of the usual labels (1, 2, 5, 10, 20 and so on).</summary>
    [Fact]
    public async Task A_logarithmic_axis_has_labels_however_short_it_is()
    {
        await using var page = await Open("login");
        double[][] ranges =
        [
            [1.1, 1.3],
            [1.01, 1.099],
            [0.01, 100],
            [0.4, 3],
            [1e-30, 1],
        ];
        var ticks = await page.Page.EvaluateAsync<double[][]>(
            $$"""
            async ranges => {
              {{Import}}
              const { scale } = await load('draw.js');
              return ranges.map(([min, max]) => scale(min, max, 0, 100, true).ticks(3));
            }
            """,
            ranges
        );
        foreach (var (range, labels) in ranges.Zip(ticks))
        {
            Assert.InRange(labels.Length, 2, 8);
            Assert.All(labels, label => Assert.InRange(label, range[0] * 0.999, range[1] * 1.001));
        }
    }

    /// <summary>With one report, each metric is constant, so its axis has labels below the lowest value.</summary>
    [Fact]
    public async Task The_labels_of_a_constant_metric_have_places_of_their_own()
    {
        await using var page = await Open("login");
        Cluster.History = _ => [new() { Step = 1, Metrics = { ["psnr"] = 22.8 } }];
        await page.Page.AddInitScriptAsync(
            "window.places = {}; CanvasRenderingContext2D.prototype.fillText = (text, x, y) => { places[text] = y; };"
        );
        await page.Go($"{Address}/compare?trials=first/0");
        await page.Page.WaitForFunctionAsync("() => '20' in places");
        var places = await page.Page.EvaluateAsync<double[]>("[places['20'], places['30']]");

        // The axis spans 22.8 on 156 pixels.
        Assert.Equal(10 / 22.8 * 156, places[0] - places[1], tolerance: 2);
    }
}
