using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The messages that train. <c>divco/_child/handlers/training.py</c> answers them.</summary>
public static class TrainingRole
{
    /// <summary>Trains one step after the other. It ends before <paramref name="End"/> after a validation, or if the server asks for that.</summary>
    /// <param name="Step">Number of completed steps.</param>
    /// <param name="End">Number of completed steps at which it ends at the latest.</param>
    /// <param name="SpanFile">See <c>StepSpan.cs</c>.</param>
    public sealed record Train(int Step, int End, SafeFileHandle SpanFile) : ChildRequest<TrainedSteps>, IReplayed;

    /// <summary>Gives the child the files in which the shards count their steps, and list their outputs. A resume then undoes what the lost steps have written.</summary>
    /// <param name="Trial">The trial's folder, which the child may not be able to read.</param>
    public sealed record CountSteps(SafeFileHandle File, SafeFileHandle LedgerFile, string Trial) : ChildRequest;

    /// <summary>Returns the pictures of the latest validation. Only shard 0 has any.</summary>
    public sealed record ReadPictures : ChildRequest<List<ValidationPicture>>;

    /// <summary>Gives the child the <see cref="RouteRole"/> until <see cref="CloseRoute"/>. Starts the task in which rank 0 creates its invitation.</summary>
    public sealed record OpenRoute(RouteMembership Membership) : ChildRequest;

    /// <summary>Abandons the route, if the child has one.</summary>
    public sealed record CloseRoute : ChildRequest;
}

/// <param name="Records">The numbers of each step that the child has trained.</param>
/// <param name="DataSeconds">Time that the child has waited for rows.</param>
public sealed record TrainedSteps(IReadOnlyList<ChildRecord> Records, double DataSeconds)
{
    public TimeSpan ReadDataWait() => TimeSpan.FromSeconds(DataSeconds is > 0 and < 1e9 ? DataSeconds : 0);
}

/// <summary>The numbers that a child reports for its shard of a step.</summary>
/// <param name="Curves">The mean of each value that the loop's body has returned, by its name.</param>
/// <param name="Norms">The gradient norm of each network.</param>
/// <param name="Rates">The learning rate of each network that has an optimizer.</param>
/// <param name="LossScale">Null unless the loop has used a scaler.</param>
public sealed record ChildRecord(
    IReadOnlyDictionary<string, double> Curves,
    IReadOnlyDictionary<string, double> Norms,
    IReadOnlyDictionary<string, double> Rates,
    double? LossScale
)
{
    /// <summary>The metrics of the validation that has ended the step. Null if it has had none.</summary>
    public IReadOnlyDictionary<string, double>? Validation { get; init; }

    /// <summary>Returns one record for all shards. Each curve is the mean over the shards that have it, and the validation is that of shard 0.</summary>
    public static ChildRecord Join(IReadOnlyList<ChildRecord> shards) =>
        shards[0] with
        {
            Curves = shards
                .SelectMany(shard => shard.Curves)
                .GroupBy(curve => curve.Key, curve => curve.Value)
                .ToDictionary(curve => curve.Key, curve => curve.Sum() / curve.Count()),
        };
}

/// <summary>A grid of the images that a validation has returned under one name.</summary>
/// <param name="Low">The value that is drawn black.</param>
/// <param name="High">The value that is drawn white.</param>
/// <param name="Levels">The bytes of [channels, height, width], in base64.</param>
public sealed record ValidationPicture(
    string Name,
    double Low,
    double High,
    int Channels,
    int Height,
    int Width,
    string Levels
);
