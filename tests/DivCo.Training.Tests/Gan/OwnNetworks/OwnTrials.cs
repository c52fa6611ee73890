using DivCo.Api.V1;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Training.Tests.Gan.Paired;
using Google.Protobuf;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Small trials with the networks of DivCo.TestNetworks. Their tests run alone, because other tests draw from libtorch's generator.</summary>
[CollectionDefinition(nameof(OwnTrials), DisableParallelization = true)]
public static class OwnTrials
{
    static OwnTrials() => Environment.SetEnvironmentVariable(NetworkFolder.Variable, AppContext.BaseDirectory);

    /// <summary>Resolves a trial as a server does.</summary>
    /// <inheritdoc cref="Spec"/>
    public static TrainingConfig Config(string? generator, string? discriminator, string fields = "")
    {
        var resolved = NetworkCheck.Resolve(ResolvedSpec.Of(Spec(generator, discriminator, fields)));
        return TrainingConfig.Parse(CheckedTrials.Select(resolved).First(), path => path);
    }

    /// <summary>Returns a sweep with one trial.</summary>
    /// <param name="generator">A class. Null for the built-in one.</param>
    /// <param name="fields">More fields of the trial, in JSON.</param>
    public static SweepSpec Spec(string? generator, string? discriminator, string fields = "")
    {
        var isPaired = generator == "Skips" || discriminator == "Patches";
        var trial = JsonParser.Default.Parse<TrialSpec>(
            """
            {
              "dataset": {"name": "modes"}, "model": {"image_size": 32, "channels": 1, "latent_dim": 4},
              "batch_size": 6, "negatives": 2, "steps": 4, "shards": {"data": 3}, "checkpoint": {"every": 2}
            }
            """
        );
        if (isPaired)
        {
            trial.Task = TaskKinds.Paired;
            trial.Dataset.Name = "fills";
        }

        trial.Model.MergeFrom(generator is null ? new ModelSpec { Width = 4 } : new() { Generator = generator });
        trial.Model.MergeFrom(
            discriminator is null ? new ModelSpec { Width = 4 } : new() { Discriminator = discriminator }
        );
        trial.MergeFrom(JsonParser.Default.Parse<TrialSpec>($"{{{fields}}}"));
        return new SweepSpec
        {
            Name = "own",
            Seed = 7,
            Trial = trial,
        };
    }

    internal static ConditionedImages DataOf(TrainingConfig config) =>
        config.Paired is null ? TestTrials.Modes : PairedTrials.Waves;
}
