using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests;

/// <summary>Tiny trials of each task with images of any shape. Images have 2 channels, and the inputs of pairs 5.</summary>
internal static class ShapedTrials
{
    /// <param name="name">classes, projection, modulated, BicycleGAN, pix2pix or domains.</param>
    public static (TrainingConfig Config, Dataset Data) Create(string name, ImageSize size, int shards = 1)
    {
        var config = name switch
        {
            "classes" => TestTrials.Config().With(Terms.All) with { Augment = true },
            "projection" => TestTrials.Config().With(NetworkArchitecture.Projection).With(Terms.All),
            "modulated" => PairedTrials.Config().With(NetworkArchitecture.ModulatedUNet).With(Terms.All) with
            {
                Augment = true,
            },
            "BicycleGAN" => PairedTrials.Config().With(PairedEncoder.Vae),
            "pix2pix" => PairedTrials.Config().With(NetworkArchitecture.Pix2Pix).With(Terms.None),
            _ => UnpairedTrials.Config(),
        };
        var model = config.Model with { ImageSize = size, Channels = 2, Width = 2 };
        config = config with
        {
            Model = config.Paired is null ? model : model with { InputChannels = 5 },
            BatchSize = shards,
            DataShards = shards,
            Negatives = 2,
            Steps = 2,
        };
        return (config, CreateImages(config));
    }

    public static Dataset CreateImages(TrainingConfig config) =>
        config.Task switch
        {
            "paired" => new WavePairs(config.Model.InputChannels, config.Model.Channels, config.Model.ImageSize),
            "unpaired" => new WaveDomains(config.Model.Channels, config.Model.ImageSize),
            _ => new WaveClasses(new WaveDomains(config.Model.Channels, config.Model.ImageSize)),
        };

    private sealed class WaveClasses(WaveDomains waves)
        : LabelledImages(waves.Name, waves.Channels, waves.ImageSize, waves.Sha256)
    {
        public override int Count => waves.CountA;

        public override IReadOnlyList<string> ClassNames => ["first", "second", "third"];

        public override int Label(int index) => index % Classes;

        private protected override void Copy(int index, Augmentation augmentation, Span<float> chw) =>
            waves.CopyA(index, augmentation, chw);
    }
}
