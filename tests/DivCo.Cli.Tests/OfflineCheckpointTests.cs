using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Tests;

public sealed class OfflineCheckpointTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    /// <summary>If photos were squeezed for training, a new photo must be squeezed as well, not cropped.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Images_are_prepared_as_they_were_for_training(bool crop)
    {
        var spec = ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Name = "x",
                    Trial = new TrialSpec
                    {
                        Task = "paired",
                        Dataset = new DatasetSpec { Name = "image-folder", Path = "drawings" },
                    },
                }
            )
            .Complete;
        var trial = SweepDefaults.Resolve(spec, []);
        var written = new CheckpointFolder(_folder).Write(
            new TrainingSnapshot(2, [new TensorRecord("a", [1], new float[] { 1 })], []),
            new CheckpointFacts(
                "x/0",
                TrialHash.Of(trial),
                Epoch: 1,
                "cpu",
                new Dictionary<string, double>(),
                TrialFile.Write(trial),
                Preparation: new ImagePreparation(256, crop)
            )
        );
        Assert.Equal(crop, OfflineCheckpoint.Open(written.Path).Config.Dataset.Crop);
    }
}
