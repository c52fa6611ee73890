using System.Security.Cryptography;
using System.Text.Json;
using System.Text.Json.Serialization;

namespace DivCo.Training;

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
    public const int MaxBytes = 8 << 20;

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
