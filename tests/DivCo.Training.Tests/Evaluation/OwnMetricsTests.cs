using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Evaluation;

[Trait("speed", "long")]
public sealed class OwnMetricsTests : IDisposable
{
    private static readonly ModuleFile _psnr = new("divco.metrics:PSNR", Path: null);

    private readonly TemporaryFolder _folder = new();

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void A_metric_gets_single_rows_of_the_inputs_that_it_names_and_mistakes_are_named()
    {
        var modules = ModuleFiles.Pack(
            _folder,
            """
            class Sum(nn.Module):
                direction = "maximize"

                def forward(self, latents, generated, factor=10):
                    return (factor * latents.sum() + generated.mul_(2).sum())[None]

            class Map(nn.Module):
                def forward(self, generated):
                    return generated

            class Counter(nn.Module):
                def __init__(self):
                    super().__init__()
                    self.register_buffer("calls", torch.zeros(1))

                def forward(self, generated):
                    return self.calls.add_(1)
            """
        );
        MetricInput[] inputs = [new("generated", [2, 2], [1, 2, 3, 4]), new("latents", [2, 1], [5, 6])];
        Assert.Equal([56.0, 74], Measure(modules["Sum"]));
        Assert.Mentions(Refuse(modules["Map"]), "trial.metrics.mine", "mine.py:Map", "[1, 2]", "one number");
        Assert.Mentions(Refuse(modules["Counter"]), "buffer", "calls");

        double[] Measure(ModuleFile module)
        {
            using var metrics = new OwnMetrics(Name("mine", module), ModuleFiles.Host);
            return metrics.Measure(inputs, Cancel)["mine"];
        }

        string Refuse(ModuleFile module) => Assert.Throws<EvaluationException>(() => Measure(module)).Message;
    }

    [Fact]
    public void Only_a_missing_package_is_a_lack_and_a_crash_is_not_blamed_on_a_step()
    {
        var modules = ModuleFiles.Pack(
            _folder,
            """
            class Demanding(nn.Module):
                def forward(self, generated):
                    import no_such_package

            class Crash(nn.Module):
                def forward(self, generated):
                    os._exit(7)
            """
        );
        var config = TestTrials.Config(1, 1);
        Assert.Mentions(FindLack("metrics.mine", "Demanding"), "metrics.mine", "no_such_package");
        Assert.Mentions(FindLack("evaluation.features", "Demanding"), "mine.py:Demanding", "no_such_package");
        Assert.Null(FindLack("metrics.mine", "Crash"));

        var crash = ModuleTest.FindError("metrics.mine", modules["Crash"], config, dataRoot: null, Cancel);
        Assert.Mentions(crash, "mine.py:Crash", "exit code 7");
        Assert.DoesNotContain("step", crash, StringComparison.Ordinal);

        string? FindLack(string path, string name) =>
            ModuleTest.FindLack(path, modules[name], config, TestTrials.Modes, ModuleFiles.Host, Cancel);
    }

    /// <summary>The reference follows equations 13 to 17 of Wang et al., window by window, for values from 0 to 255.</summary>
    [Fact]
    public void PSNR_and_SSIM_are_the_published_metrics()
    {
        TestPython.Require("torch");
        TestPython.Run(
            _folder,
            """
            import math, torch
            from divco.metrics import PSNR, SSIM
            torch.manual_seed(0)
            real = torch.rand(2, 3, 13, 12) * 2 - 1
            generated = (real + 0.3 * torch.randn_like(real)).clamp(-1, 1)
            weights = torch.tensor([[math.exp(-(i * i + j * j) / 4.5) for j in range(-5, 6)] for i in range(-5, 6)]).double()
            weights /= weights.sum()

            def list_windows(image):
                return ((image.double() + 1) * 127.5).unfold(1, 11, 1).unfold(2, 11, 1).reshape(-1, 11, 11)

            def compare(x, y):
                mx, my = (weights * x).sum(), (weights * y).sum()
                variances = (weights * ((x - mx) ** 2 + (y - my) ** 2)).sum()
                both = (weights * (x - mx) * (y - my)).sum()
                return (2 * mx * my + 2.55**2) * (2 * both + 7.65**2) / (mx**2 + my**2 + 2.55**2) / (variances + 7.65**2)

            def ssim(one, other):
                return torch.stack(list(map(compare, list_windows(one), list_windows(other)))).mean().item()

            torch.testing.assert_close(SSIM()(generated, real).tolist(), list(map(ssim, generated, real)), atol=1e-5, rtol=0)
            torch.testing.assert_close(PSNR()(real + 2 / 255, real).tolist(), [20 * math.log10(255)] * 2, atol=1e-3, rtol=0)
            torch.testing.assert_close(PSNR()(real, real), torch.full([2], 100.0))
            """
        );
    }

    [Fact]
    public void A_checkpoint_has_the_metric()
    {
        TestPython.Require("torch");
        using var folder = new TrainingFolder();
        folder.Run(TestTrials.Config(1, 1) with { Steps = 1, Metrics = Name("psnr", _psnr) }, workers: 1);
        Assert.InRange(folder.Written[^1].Metrics["psnr"], 1, 30);
    }

    [Fact]
    public void A_metric_of_unpaired_images_gets_no_real_ones()
    {
        TestPython.Require("torch");
        var error = ModuleTest.FindError("metrics.psnr", _psnr, UnpairedTrials.Config(1), dataRoot: null, Cancel);
        Assert.Mentions(error, "real", "generated, condition, latents");
    }

    private static Dictionary<string, ModuleFile> Name(string name, ModuleFile module) => new() { [name] = module };
}
