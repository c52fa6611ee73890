using System.Diagnostics;
using System.Security.Cryptography;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Protocol;

namespace DivCo.Training;

/// <summary>
/// The metrics of one completed step by name (<c>loss_d</c>, <c>loss_g</c>, <c>loss_adv</c>, <c>loss_contra</c>, <c>samples_per_s</c>).
/// </summary>
/// <param name="Step">Number of completed steps, including this one.</param>
/// <param name="Metrics">
/// Values by metric name. Losses cover the whole batch of this step. They are the same on every worker, and for any number of workers.
/// </param>
public sealed record StepReport(int Step, IReadOnlyDictionary<string, double> Metrics);

/// <summary>
/// The latest losses and reports of a trial. A worker that sends its training state to another worker also sends these losses and reports, because
/// the receiver needs them if it becomes rank 0. Losses and reports don't affect the training, so the hash by which workers compare their states
/// doesn't include them. Encoding: the JSON text, and its SHA-256 (32 bytes).
/// </summary>
/// <param name="Losses">The latest losses of each update within a step, by metric name.</param>
/// <param name="Reports">The reports, oldest first.</param>
/// <param name="IsInexact">
/// True if the trial was ever resumed from a checkpoint of another release or hardware class that computes slightly different weights.
/// </param>
internal sealed record LatestLosses(
    IReadOnlyDictionary<string, double> Losses,
    IReadOnlyList<StepReport> Reports,
    bool IsInexact = false
)
{
    /// <summary>Size of the encoding without the JSON text.</summary>
    public const int MinBytes = SHA256.HashSizeInBytes;

    /// <summary>Maximum size of the encoding. It limits the memory that a receiver allocates if the length arrives damaged.</summary>
    public const int MaxBytes = 1 << 20;

    private static readonly JsonSerializerOptions _options = new()
    {
        NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
    };

    public byte[] Encode()
    {
        var json = JsonSerializer.SerializeToUtf8Bytes(this, _options);
        return [.. json, .. SHA256.HashData(json)];
    }

    /// <exception cref="InvalidDataException">The bytes weren't created by <see cref="Encode"/>, or were damaged.</exception>
    public static LatestLosses Decode(ReadOnlySpan<byte> bytes)
    {
        var json = bytes[..^MinBytes];
        if (!bytes.EndsWith(SHA256.HashData(json)))
        {
            throw new InvalidDataException(
                "The losses sent with the state don't match their SHA-256: they were damaged in transit."
            );
        }

        try
        {
            return
                JsonSerializer.Deserialize<LatestLosses>(json, _options)
                    is { Losses: not null, Reports: not null } latest
                ? latest
                : throw new InvalidDataException("The losses sent with the state are missing.");
        }
        catch (JsonException e)
        {
            throw new InvalidDataException($"Can't read the losses sent with the state: {e.Message}", e);
        }
    }
}

/// <summary>
/// Collects the metrics to report: the latest losses, and the training speed since the last report. The speed doesn't include time between steps, for
/// example for saving a checkpoint.
/// </summary>
/// <param name="losses">Returns the losses of the current state, after waiting until the device has computed them.</param>
/// <param name="clock">Returns the time in the unit of <see cref="Stopwatch.GetTimestamp"/>. Null to use that method.</param>
internal sealed class StepMetrics(
    int batchSize,
    Func<IReadOnlyDictionary<string, double>> losses,
    Func<long>? clock = null
)
{
    /// <summary>Diversity of a checkpoint's sample images.</summary>
    public const string Diversity = "diversity";

    /// <summary>Variance of a checkpoint's sample images, for the condition whose images differ least.</summary>
    public const string SampleVariance = "sample_variance";

    private const string Pace = "samples_per_s";

    private readonly Func<long> _clock = clock ?? Stopwatch.GetTimestamp;
    private double? _pace;
    private long _began;
    private long _elapsed;
    private int _steps;

    /// <summary>The current metrics. Waits until the newest losses are computed.</summary>
    public IReadOnlyDictionary<string, double> Latest =>
        new SortedDictionary<string, double>(
            losses().Concat(_pace is { } pace ? [new(Pace, pace)] : []).ToDictionary(),
            StringComparer.Ordinal
        );

    /// <summary>Returns true if a metric isn't a loss, but the speed or a metric of generated images.</summary>
    public static bool IsAuxiliary(string metric) =>
        !metric.StartsWith(MetricNames.LossPrefix, StringComparison.Ordinal);

    public void BeginStep() => _began = _clock();

    /// <param name="isRead">
    /// True if the training waits for the device before the next step anyway, for example to report losses. Only in this case does the measured time
    /// include all work of a GPU, because GPUs compute asynchronously.
    /// </param>
    public void EndStep(bool isRead)
    {
        if (isRead)
        {
            _ = losses();
        }

        _steps++;
        _elapsed += _clock() - _began;
        _pace = (double)batchSize * _steps / Stopwatch.GetElapsedTime(0, _elapsed).TotalSeconds;
    }

    /// <summary>Restarts the measurement of the speed with the next step.</summary>
    public void RestartPace()
    {
        _elapsed = 0;
        _steps = 0;
    }
}
