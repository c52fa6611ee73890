using System.Security.Cryptography;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;

namespace DivCo.Engine.Training;

/// <summary>
/// The part of a state's transfer that follows its tensors. The receiver needs the skips to go on, and the losses and reports if it becomes rank 0.
/// The hash by which workers compare their states doesn't include it. Encoding: the JSON text, and its SHA-256 (32 bytes).
/// </summary>
/// <param name="Reports">The reports, oldest first.</param>
/// <param name="IsInexact">
/// True if the trial was ever resumed from a checkpoint of another hardware class, or whose proof has failed.
/// </param>
public sealed record StateTrailer(TrainingHistory History, IReadOnlyList<StepReport> Reports, bool IsInexact = false)
{
    /// <summary>Size of the encoding without the JSON text.</summary>
    public const int MinBytes = SHA256.HashSizeInBytes;

    /// <summary>Maximum size of the encoding. It limits the memory that a receiver allocates if the length arrives damaged.</summary>
    public const int MaxBytes = 8 << 20;

    private static readonly JsonSerializerOptions _options = new()
    {
        NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
    };

    /// <inheritdoc cref="Replica.Proofs"/>
    public IReadOnlyList<TrainedProof> Proofs { get; init; } = [];

    /// <summary>The versions of the sender's libraries.</summary>
    public IReadOnlyDictionary<string, string> Libraries { get; init; } = new Dictionary<string, string>();

    /// <summary>Returns how many reports like this one surely fit, from 1 to <paramref name="most"/>. A step can have hundreds of metrics with long names.</summary>
    public static int CountFitting(StepReport report, int most)
    {
        // JSON needs up to six bytes for a character, and 32 for a number with its punctuation.
        var names = report.Metrics.Keys.Concat(report.Validated?.Keys ?? []);
        var bytes = 32 + names.Sum(name => (6 * name.Length) + 32);
        return Math.Clamp(MaxBytes / 4 / bytes, 1, most);
    }

    public byte[] Encode()
    {
        var json = JsonSerializer.SerializeToUtf8Bytes(this, _options);
        return [.. json, .. SHA256.HashData(json)];
    }

    /// <exception cref="InvalidDataException">The bytes weren't created by <see cref="Encode"/>, or were damaged.</exception>
    public static StateTrailer Decode(ReadOnlySpan<byte> bytes)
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
                JsonSerializer.Deserialize<StateTrailer>(json, _options)
                    is { History: not null, Reports: not null } trailer
                ? trailer
                : throw new InvalidDataException("The losses sent with the state are missing.");
        }
        catch (JsonException e)
        {
            throw new InvalidDataException($"Can't read the losses sent with the state: {e.Message}", e);
        }
    }
}
