using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>The tensors that losses and metrics can take, or the shapes of one row of each. A row is one condition of the batch.</summary>
/// <param name="Real">The target of a pair, or a real image of the class. Null if the task has neither.</param>
internal sealed record LossInputs<T>(T Generated, T? Real, T Condition, T Latents)
    where T : class
{
    /// <summary>All outputs of the discriminator for the generated images.</summary>
    public IEnumerable<T> GeneratedOutputs { get; init; } = [];

    public IEnumerable<T> RealOutputs { get; init; } = [];

    /// <summary>Returns the inputs that exist, by the names that <c>save_loss</c> writes.</summary>
    public Dictionary<string, T> ByName() =>
        new (string Name, T? Value)[]
        {
            ("generated", Generated),
            ("real", Real),
            ("condition", Condition),
            ("latents", Latents),
        }
            .Concat(GeneratedOutputs.Select((output, i) => (Name: $"generated_outputs[{i}]", Value: (T?)output)))
            .Concat(RealOutputs.Select((output, i) => (Name: $"real_outputs[{i}]", Value: (T?)output)))
            .Where(input => input.Value is not null)
            .ToDictionary(input => input.Name, input => input.Value!);
}

internal static class LossInputs
{
    /// <summary>Returns the shapes of the inputs that a trial has.</summary>
    /// <param name="outputs">The shapes of the discriminator's outputs. Null if they aren't available.</param>
    public static LossInputs<long[]> Describe(
        TrainingConfig config,
        long[] condition,
        IEnumerable<long[]>? outputs = null
    )
    {
        var image = config.Model.ImageSize.Shape(config.Model.Channels);
        return new(image, config.Unpaired is null ? image : null, condition, [config.Model.LatentDim])
        {
            GeneratedOutputs = outputs ?? [],
            RealOutputs = outputs ?? [],
        };
    }
}

/// <summary>A loss or a metric exported from PyTorch. It returns one number for each row. Its weights never change, so checkpoints don't have them.</summary>
internal sealed class ExportedLoss : IDisposable
{
    private readonly FlatTensors _parameters;
    private readonly FlatTensors _buffers;

    private ExportedLoss(LossFile file, Dictionary<string, long[]> shapes, ComputeDevice device)
    {
        (File, Network) = (file, new ExportedNetwork(ExportedArchive.Read(file.Path), file.Name, device));
        if (Network.Roles is not { Inputs: { } names, Update: "generator" or "discriminator" or "both" })
        {
            throw new ExportedNetworkException("it doesn't name its inputs; write it with divco.losses.save_loss");
        }

        if (names.Except(shapes.Keys).ToList() is [var missing, ..])
        {
            throw new ExportedNetworkException(
                $"it takes {ExportedNetworkException.Quote($"{missing}")}, which it can't get here; use only {string.Join(", ", shapes.Keys)}"
            );
        }

        Network.Fit([.. names.Select(name => (name, shapes[name]))], [("values", [])]);
        _parameters = InitialWeights.Create(Network.Parameters, seed: 0, device);
        _buffers = InitialWeights.Create(Network.Buffers, seed: 0, device);
    }

    public LossFile File { get; }

    public ExportedNetwork Network { get; }

    /// <exception cref="TrainingConfigException">The file doesn't fit the trial. The message names the field, the problem and what to do.</exception>
    public static ExportedLoss Open(LossFile file, LossInputs<long[]> shapes, ComputeDevice device) =>
        ExportedNetwork.Explain(file.Field, file.Path, () => new ExportedLoss(file, shapes.ByName(), device));

    /// <summary>Returns the sum over all rows, a float64 scalar. The module runs as after <c>eval()</c>, in float32, on copies of its inputs.</summary>
    /// <param name="inputs">The result of <see cref="LossInputs{T}.ByName"/>.</param>
    public Tensor Sum(Dictionary<string, Tensor> inputs)
    {
        Tensor[] copies = [.. Network.TaskInputs.Select(input => inputs[input.Name].to(float32, copy: true))];
        return PrecisionScope
            .WithoutAutocast(() =>
                Network.Call(_parameters.Constants, new CallBuffers(_buffers, Result: null), copies)[0]
            )
            .to(float64)
            .sum();
    }

    public void Dispose()
    {
        _parameters.Dispose();
        _buffers.Dispose();
    }
}

/// <summary>The user's losses that train one network. Their values are the last statistics of an update.</summary>
/// <param name="losses">All losses of the trial.</param>
/// <param name="network">The trained network: generator or discriminator.</param>
internal sealed class OwnLosses(IEnumerable<ExportedLoss> losses, string network, int batchSize)
{
    private readonly ExportedLoss[] _losses =
    [
        .. losses.Where(loss => loss.Network.Roles.Update == network || IsOfBoth(loss)),
    ];

    public int Length => _losses.Length;

    public bool NeedsRealOutputs =>
        _losses.Any(loss =>
            loss.Network.TaskInputs.Any(input => input.Name.StartsWith("real_outputs", StringComparison.Ordinal))
        );

    /// <summary>Returns the shard's share of each loss's mean over the batch, [<see cref="Length"/>], float64. Null if there are no losses.</summary>
    public Tensor? Sums(LossInputs<Tensor> inputs)
    {
        if (Length == 0)
        {
            return null;
        }

        var named = inputs.ByName();
        return stack([.. _losses.Select(loss => loss.Sum(named))]) / Layers.Number(inputs.Generated, batchSize);
    }

    /// <param name="statistics">The sums of all shards, which end with those of <see cref="Sums"/>.</param>
    public IEnumerable<LossTerm> Terms(Tensor statistics) =>
        _losses.Select(
            (loss, i) =>
                new LossTerm(
                    MetricNames.LossPrefix
                        + loss.File.Name
                        + (network == "discriminator" && IsOfBoth(loss) ? "_d" : ""),
                    loss.File.Weight,
                    statistics[statistics.shape[0] - Length + i]
                )
        );

    private static bool IsOfBoth(ExportedLoss loss) => loss.Network.Roles.Update == "both";
}
