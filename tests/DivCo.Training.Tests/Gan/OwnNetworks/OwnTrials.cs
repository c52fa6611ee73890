using DivCo.Api.V1;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Training.Tests.Gan.Paired;
using Google.Protobuf;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Small trials with the networks of DivCo.TestNetworks. Their tests run alone, because other tests draw from libtorch's generator.</summary>
[CollectionDefinition(nameof(OwnTrials), DisableParallelization = true)]
public static class OwnTrials
{
    static OwnTrials() => Environment.SetEnvironmentVariable(NetworkFolder.Variable, AppContext.BaseDirectory);

    /// <summary>Resolves a trial as a server does for a new sweep.</summary>
    /// <inheritdoc cref="Spec"/>
    public static TrainingConfig Config(string? generator, string? discriminator, string fields = "")
    {
        var resolved = NetworkCheck.Resolve(
            ResolvedSpec.Of(OpenFields.FillNew(Spec(generator, discriminator, fields), source: null))
        );
        return TrainingConfig.Parse(CheckedTrials.Select(resolved).First());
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

    /// <summary>Returns the inputs of the first shard, after an update has used them.</summary>
    internal static ShardTensors GetInputs(GanTask task) =>
        task.Cache<ShardTensors>(shard: 0, name: 0, () => throw new InvalidOperationException());

    /// <summary>Gives two modules the weights of a task, and returns their parameters by the task's names.</summary>
    internal static Dictionary<string, Tensor> TakeWeights(GanTask task, nn.Module generator, nn.Module discriminator)
    {
        var state = task.State.SelectMany(tensors => tensors.Constants).ToDictionary();
        var parameters = List(generator, "generator").Concat(List(discriminator, "discriminator")).ToDictionary();
        using var _ = no_grad();
        foreach (var (name, parameter) in parameters)
        {
            parameter.copy_(state[name]);
        }

        return parameters;

        static IEnumerable<(string, Tensor)> List(nn.Module module, string network) =>
            module.named_parameters().Select(one => ($"{network}.{one.name}", (Tensor)one.parameter));
    }
}
