using System.Text.Json;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;

namespace DivCo.Bench;

/// <summary>The settings that decide the cost of a built-in trial's step. The folder <c>peer</c> trains the same step in PyTorch.</summary>
/// <param name="Negatives">0 without the contrastive term.</param>
/// <param name="Weights">Number of trained weights. The peer fails if its networks have another.</param>
internal sealed record PeerTrial(
    string Networks,
    int[] Size,
    int Channels,
    int Width,
    int LatentDim,
    long Classes,
    int Batch,
    bool SecondCodes,
    int Negatives,
    int ContrastEvery,
    bool ComparesContents,
    bool Augment,
    bool Average,
    int Threads,
    int ReportEvery,
    long Weights
)
{
    public static readonly JsonSerializerOptions Json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };

    public static PeerTrial Of(GanTask task)
    {
        var config = task.Config;
        var model = config.Model;
        return new(
            config.Unpaired is null ? $"{model.Architecture}".ToLowerInvariant() : "drit",
            [model.ImageSize.Height, model.ImageSize.Width],
            model.Channels,
            model.Width,
            model.LatentDim,
            Classes: task.Dataset.ConditionShape[0],
            config.BatchSize,
            SecondCodes: task.Latents.RowsAt(step: 0, shard: 0).Second == SecondCode.Judged,
            task.Terms.Contrast is null ? 0 : config.Negatives,
            config.ContrastEvery,
            ComparesContents: config.Unpaired?.Encoder == UnpairedEncoder.Content,
            config.Augment,
            Average: config.GetOptimizer(TrainedNetworks.Generator).EmaDecay > 0,
            config.Threads,
            config.ReportEvery,
            task.Updates.SelectMany(update => update.Trained).Distinct().Sum(tensors => tensors.Layout.Parameters)
        );
    }

    public string ToJson() => JsonSerializer.Serialize(this, Json);

    /// <summary>Starts the peer. Its first line says that it's ready.</summary>
    /// <param name="device">cpu or cuda.</param>
    /// <param name="layout">The name of a memory format in PyTorch.</param>
    public BenchProcess Start(
        string python,
        string device,
        string layout,
        IReadOnlyDictionary<string, string>? variables = null
    ) =>
        BenchProcess.Start(
            "PyTorch",
            python,
            [Path.Combine(AppContext.BaseDirectory, "peer"), ToJson(), device, layout],
            variables
        );
}
