using DivCo.Training.Config;
using DivCo.Training.Tasks;
using DivCo.Training.Tasks.ClassConditional;
using DivCo.Training.Tests.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Unpaired;

/// <summary>Tests of own networks in task unpaired. <c>PaperStepTests</c> compares their step with CycleGAN's.</summary>
public sealed class CycleTaskTests
{
    /// <summary>Returns a trial in which one file serves for both directions. All networks have batch norm.</summary>
    internal static TrainingConfig Config(int dataShards = 1)
    {
        var config = UnpairedTrials.Cycle(dataShards, terms: nameof(Terms.ModeSeeking));
        var (generator, discriminator) = (
            ExportedNetworks.PathOf("translator.pt2"),
            ExportedNetworks.PathOf("encoder.pt2")
        );
        return config with
        {
            Steps = 2,
            Unpaired = config.Unpaired! with { LambdaIdentity = 0.5 },
            Model = config.Model with
            {
                Generator = generator,
                ReverseGenerator = generator,
                Discriminator = discriminator,
                ReverseDiscriminator = discriminator,
            },
        };
    }

    [Fact]
    public void One_and_two_workers_give_one_hash_also_after_a_resume()
    {
        using var whole = new TrainingFolder { Data = UnpairedTrials.Waves };
        whole.Run(Config(2), workers: 1);
        using var resumed = new TrainingFolder { Data = UnpairedTrials.Waves };
        resumed.Run(Config(2) with { Steps = 1 }, workers: 2);
        resumed.Run(Config(2), workers: 2, resumeFrom: resumed.Written[^1].Name);
        Assert.Equal(whole.StateHash, resumed.StateHash);
    }

    [Fact]
    public void Images_of_A_go_through_the_generator_and_those_of_B_through_the_reverse_one()
    {
        using var task = TaskCatalog.Create(Config(), UnpairedTrials.Waves, ComputeDevice.Cpu);
        using var scope = NewDisposeScope();
        task.Generating.Single(one => one.Constants.ContainsKey("reverse_generator.out.weight")).Clear();
        Assert.Contains(Translate(0), value => value != 0);
        Assert.All(Translate(task.Conditions - 1), value => Assert.Equal(0, value));

        float[] Translate(int condition) => ComputeDevice.Read<float>(task.Generate(task.State, condition, ones(2, 3)));
    }

    [Fact]
    public void A_file_for_both_directions_has_its_error_once()
    {
        var config = Config();
        config = config with
        {
            Model = config.Model with { LatentDim = 4, ReverseDiscriminator = ExportedNetworks.PathOf("patches.pt2") },
        };
        var refusal = Assert.Throws<TrainingConfigException>(() => TrialNetworkCheck.Run(config, dataRoot: null));
        Assert.Equal(
            ["trial.model.generator", "trial.model.reverse_discriminator"],
            refusal.Message.Split('\n').Select(line => line.Split(':')[0])
        );
    }
}
