using System.Diagnostics;
using System.Text.Json;

namespace DivCo.Cli.Tests;

/// <summary>Tables that deploy/sweeps/claim writes for made-up results, compared with statistics that were computed by hand.</summary>
public sealed class ClaimTests : IDisposable
{
    private const string Python = "/usr/bin/python3";

    private readonly string _folder = Directory.CreateTempSubdirectory("divco-claim-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    /// <summary>
    /// After half of the steps, the two sweeps differ by 0.1, 0.3, 0.2 and 0.2 for the seeds 1 to 4. The mean difference is 0.2 and the standard
    /// deviation is 0.0816. With 3 degrees of freedom, Student's quantile is 3.182, so the interval is 0.2 ± 3.182 * 0.0816 / 2, or 0.2 ± 0.13.
    /// </summary>
    [Fact]
    public async Task Differences_are_paired_by_seed_and_have_an_interval()
    {
        Write("fills-none-8x2000", [(1, 0.5, 0.5), (2, 0.6, 0.5), (3, 0.7, 0.5), (4, 0.4, 0.5)]);
        Write("fills-mode-seeking-try1000", [(0.1, 0.4, 0.4), (3, 0.3, 0.3), (1, 0.9, 0.9)], "lambda_ms");
        Write("fills-mode-seeking-8x2000", [(4, 0.6, 0.5), (3, 0.9, 0.4), (2, 0.9, 0.6), (1, 0.6, 0.5)]);

        var tables = await Claim();

        Assert.Contains("| `none` | 1,000 | 0.55 ± 0.13 | - | - | - |", tables, StringComparison.Ordinal);
        Assert.Contains("| lambda_ms 3 |", tables, StringComparison.Ordinal);
        Assert.Contains(
            "| `mode_seeking` − `none` | half | **+0.2** (+0.07 to +0.33; 4 seeds) | - | - | - |",
            tables,
            StringComparison.Ordinal
        );
        Assert.Contains("|  | all | +0 (-0.13 to +0.13; 4 seeds) | - | - | - |", tables, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Latent_regression_is_compared_with_the_same_networks()
    {
        Write("fills-none-8x2000", [(1, 0.9, 0.9), (2, 0.9, 0.9)]);
        Write("fills-bicyclegan-none-8x2000", [(1, 0.5, 0.5), (2, 0.6, 0.6)]);
        Write("fills-bicyclegan-latent-regression-try1000", [(5, 0.4, 0.4)], "lambda_z");
        Write("fills-bicyclegan-latent-regression-8x2000", [(1, 0.4, 0.4), (2, 0.5, 0.5)]);

        Assert.Contains(
            "| `BicycleGAN, latent_regression` − `BicycleGAN, none` | half | **-0.1** ",
            await Claim(),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task The_ranking_says_whether_it_changes_when_the_steps_double()
    {
        Write("fills-none-8x2000", [(1, 0.5, 0.3), (2, 0.5, 0.3)]);
        Write("fills-bicyclegan-none-8x2000", [(1, 0.4, 0.2), (2, 0.4, 0.2)]);
        Assert.Contains(
            "| l1_best_of_20 | `BicycleGAN, none`, `none` | the same |",
            await Claim(),
            StringComparison.Ordinal
        );

        Write("fills-bicyclegan-none-8x2000", [(1, 0.6, 0.2), (2, 0.6, 0.2)]);
        Assert.Contains(
            "| l1_best_of_20 | `none`, `BicycleGAN, none` | `BicycleGAN, none`, `none` |",
            await Claim(),
            StringComparison.Ordinal
        );
    }

    /// <summary>The errors of the weights 2, 3 and 4 are 5, 15 and 50 % above that of the weight 1. Larger weights are more diverse.</summary>
    [Theory]
    [InlineData("0", 1)]
    [InlineData("0.1", 2)]
    [InlineData("0.2", 3)]
    public async Task The_most_diverse_setting_within_the_tolerance_is_kept(string tolerance, int weight)
    {
        Write("fills-none-8x2000", [(1, 0.5, 0.5), (2, 0.6, 0.5)]);
        Write("fills-mode-seeking-try1000", [(2, 0, 0.21), (4, 0, 0.3), (1, 0, 0.2), (3, 0, 0.23)], "lambda_ms");
        Write("fills-mode-seeking-8x2000", [(1, 0.5, 0.5), (2, 0.6, 0.5)]);

        Assert.Contains($"| lambda_ms {weight} |", await Claim("--tolerance", tolerance), StringComparison.Ordinal);
    }

    /// <summary>The sweeps differ by 0.1 for the seeds 1, 3 and 4. If the results were paired by their position, they wouldn't.</summary>
    [Fact]
    public async Task A_missing_seed_is_left_out_and_the_others_are_counted()
    {
        Write("fills-none-8x2000", [(1, 0.5, 0.5), (2, 0.9, 0.9), (3, 0.3, 0.3), (4, 0.7, 0.7)]);
        Write("fills-bicyclegan-none-8x2000", [(1, 0.6, 0.6), (3, 0.4, 0.4), (4, 0.8, 0.8)]);

        Assert.Contains("|  | all | **+0.1** (+0.1 to +0.1; 3 seeds) |", await Claim(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_missing_last_seed_is_counted_too()
    {
        Write("fills-none-8x2000", [(1, 0.5, 0.5), (2, 0.3, 0.3), (3, 0.9, 0.9)]);
        Write("fills-bicyclegan-none-8x2000", [(1, 0.6, 0.6), (2, 0.4, 0.4)]);
        Assert.Contains("|  | all | **+0.1** (+0.1 to +0.1; 2 seeds) |", await Claim(), StringComparison.Ordinal);
    }

    /// <summary>BicycleGAN is worse with the seeds 1 and 2. It failed with the seeds that were the hardest for pix2pix.</summary>
    [Fact]
    public async Task Failed_seeds_do_not_improve_the_rank_of_a_row()
    {
        Write("fills-none-8x2000", [(1, 0.2, 0.2), (2, 0.3, 0.3), (3, 0.9, 0.9), (4, 0.9, 0.9)]);
        Write("fills-bicyclegan-none-8x2000", [(1, 0.3, 0.3), (2, 0.4, 0.4), (3, 0, 0), (4, 0, 0)]);
        var trials = Path.Combine(_folder, "fills-bicyclegan-none-8x2000", "trials");
        File.Delete(Path.Combine(trials, "2", "metrics.jsonl"));
        File.WriteAllText(
            Path.Combine(trials, "3", "metrics.jsonl"),
            """
            {"step": 1000, "metrics": {"l1_best_of_20": null}}
            {"step": 2
            """
        );

        Assert.Contains(
            "| l1_best_of_20 | `none`, `BicycleGAN, none` | the same |",
            await Claim(),
            StringComparison.Ordinal
        );
    }

    [Theory]
    [InlineData("--search-steps 25", "no trial of fills-none-8x2000 was evaluated at step 1600")]
    [InlineData("--steps 3000", "--steps is 3000; it must be 2, 4, 6... times --search-steps, such as 2000 or 4000")]
    [InlineData("--search-steps 10", "--search-steps is 10; it must be at least 20")]
    [InlineData("--tolerance 10", "--tolerance is 10.0; it must be between 0 and 1")]
    [InlineData(
        "--row latent_regression",
        "have no row 'latent_regression'; their rows are 'BicycleGAN, latent_regression', "
    )]
    [InlineData("--step-times", "--step-times trains its own trials")]
    [InlineData("--seeds 4", "has no finished sweep with --seeds 4 and --steps 2000")]
    [InlineData("--tolerance 10 --steps 3000", "such as 2000 or 4000\n--tolerance is 10.0")]
    public async Task Wrong_options_are_explained(string options, string message)
    {
        Write("fills-none-8x2000", [(1, 0.5, 0.5), (2, 0.6, 0.5)]);

        var (code, _, errors) = await Run(options.Split(' '));

        Assert.NotEqual(0, code);
        Assert.Contains(message, errors, StringComparison.Ordinal);
    }

    /// <summary>Writes a finished sweep with the files that the script reads. The diversity of a trial is the value of its parameter.</summary>
    /// <param name="trials">For each trial: the value of its parameter, its error after half of the steps, and its error at the end.</param>
    private void Write(string sweep, (double Value, double Half, double End)[] trials, string parameter = "seed")
    {
        var status = new
        {
            state = "STATE_SUCCEEDED",
            trials = trials.Select(
                (trial, i) =>
                    new
                    {
                        id = $"{sweep}/{i}",
                        parameters = new Dictionary<string, double> { [parameter] = trial.Value },
                        metrics = new { l1_best_of_20 = trial.End, perceptual_diversity = trial.Value },
                    }
            ),
        };
        Directory.CreateDirectory(Path.Combine(_folder, sweep));
        File.WriteAllText(Path.Combine(_folder, sweep, "sweep.json"), JsonSerializer.Serialize(new { status }));
        var timePerStep = sweep.Contains("bicyclegan", StringComparison.Ordinal) ? 2 : 1;
        foreach (var (i, trial) in trials.Index())
        {
            var reports = new[] { (500, trial.Half), (1000, trial.Half), (2000, trial.End) }.Select(report =>
                JsonSerializer.Serialize(
                    new
                    {
                        step = report.Item1 / timePerStep,
                        metrics = report.Item1 == 500
                            ? new Dictionary<string, double> { ["samples_per_s"] = 10 }
                            : new() { ["samples_per_s"] = 10, ["l1_best_of_20"] = report.Item2 },
                    }
                )
            );
            var folder = Directory.CreateDirectory(Path.Combine(_folder, sweep, "trials", $"{i}"));
            File.WriteAllLines(Path.Combine(folder.FullName, "metrics.jsonl"), reports);
        }
    }

    private async Task<string> Claim(params string[] options)
    {
        var (code, output, errors) = await Run(options);
        Assert.True(code == 0, errors);
        return output;
    }

    private async Task<(int Code, string Output, string Errors)> Run(string[] options)
    {
        Assert.SkipUnless(File.Exists(Python), $"{Python} is not installed (Debian: python3)");
        await File.WriteAllTextAsync(
            Path.Combine(_folder, "fills-none-8x2000-real-2000.json"),
            """{"figures": {"l1_best_of_20": 0}}""",
            TestContext.Current.CancellationToken
        );
        var script = Path.Combine(RecipeTests.Repository(), "deploy", "sweeps", "claim");
        var start = new ProcessStartInfo(
            Python,
            ["-B", script, _folder, "--task", "fills", "--no-training", .. options]
        )
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        using var python = Process.Start(start)!;
        var errors = python.StandardError.ReadToEndAsync(TestContext.Current.CancellationToken);
        var output = await python.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
        await python.WaitForExitAsync(TestContext.Current.CancellationToken);
        return (python.ExitCode, output, await errors);
    }
}
