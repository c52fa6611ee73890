using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Sampling;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

/// <summary>Networks for features that run in a child.</summary>
[Trait("speed", "long")]
public sealed class FeatureNetTests : IDisposable
{
    private const string Networks = """
        class Means(nn.Module):
            def __init__(self):
                super().__init__()
                self.norm = nn.BatchNorm2d(2, eps=1e-12)

            def forward(self, images):
                if images.max() > 5:
                    os._exit(3)
                return self.norm(images).mean(3)

        class Pair(nn.Module):
            def forward(self, images):
                return images, images

        class Wide(nn.Module):
            def forward(self, images):
                return images.new_zeros(len(images), 4097)
        """;

    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void An_own_network_runs_as_after_eval_survives_a_crash_and_must_return_one_short_vector()
    {
        var modules = ModuleFiles.Pack(_folder, Networks);
        using var net = Open(modules["Means"]);
        float[] image = [0, 1, 1, 1, -1, 0, -1, 1];
        Assert.Equal([0.5f, 1, -0.5f, 0], net.ComputeFeatures(image));

        var crash = Assert.Throws<ChildException>(() => net.ComputeFeatures([9, .. image[1..]]));
        Assert.Mentions(crash.Message, "mine.py:Means", "3");
        Assert.Equal([0.5f, 1, -0.5f, 0], net.ComputeFeatures(image));

        Assert.Mentions(Refuse(modules["Pair"]), "mine.py:Pair", "tuple", "[N, ...]");
        Assert.Mentions(Refuse(modules["Wide"]), "mine.py:Wide", "4097", "4096");
    }

    [Fact]
    public void A_bundle_with_the_name_of_weights_is_never_run()
    {
        var bundle = ModuleFiles.Pack(_folder, Networks)["Means"];
        File.Copy(bundle.Path!, _folder.File("fake.safetensors"));
        Assert.Mentions(
            Refuse(new("fake.safetensors", _folder.File("fake.safetensors"))),
            "fake.safetensors",
            "divco.features"
        );
    }

    private static ChildFeatures Open(ModuleFile module) =>
        new ChildFeatures(FeatureUse.Distribution, module, new(2, 2, ArePhotos: false), ModuleFiles.Host);

    private static string Refuse(ModuleFile module) => Assert.Throws<EvaluationException>(() => Open(module)).Message;
}
