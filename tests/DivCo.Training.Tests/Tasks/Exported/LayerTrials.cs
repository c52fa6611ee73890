using DivCo.Training.Config;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Trials of one step with a discriminator from <c>Networks/layers.py</c>.</summary>
internal static class LayerTrials
{
    public static TrainingConfig Config(string file, Precision precision, double r1)
    {
        var config = TestTrials.Config();
        return config with
        {
            Model = config.Model with { Discriminator = file },
            Precision = precision,
            R1 = r1,
            BatchSize = 2,
            Negatives = 2,
            Steps = 1,
        };
    }
}
