using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Engine.Diagnosis;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Checkpoints;

/// <summary>Size and SHA-256 (lower-case hex) of one file of a checkpoint.</summary>
public sealed record CheckpointFile(string Sha256, long Bytes);

/// <summary>Content of <c>manifest.json</c>, which is written last. It describes the checkpoint and has a hash for each of its files.</summary>
/// <param name="FormatVersion">Format version of this file, currently 1.</param>
/// <param name="TrialId">Id of the trial, such as <c>fashion-tau/3</c>.</param>
/// <param name="TrialHash">
/// SHA-256 of the resolved trial, which has all settings including defaults. Only a trial with this hash may resume from this checkpoint.
/// </param>
/// <param name="Step">Number of completed steps.</param>
/// <param name="Epoch">Quorum epoch in which the checkpoint was written. It increases whenever the trial's set of workers changes.</param>
/// <param name="Metrics">Values by metric name. They can be NaN or infinite.</param>
/// <param name="Files">Size and hash of each file, by file name.</param>
/// <param name="WeightsSha256">SHA-256 of the file weights.safetensors.</param>
/// <param name="StateSha256">
/// SHA-256 over weights, optimizer moments and step, which determine the rest of the training. See <see cref="StateHash"/>.
/// </param>
/// <param name="HardwareClass">
/// Hardware class that computed the weights: devices of one class compute the same bits. Resuming on a different class isn't bit-exact.
/// </param>
/// <param name="WrittenAt">Time of writing, in UTC.</param>
/// <param name="ContentSha256">
/// SHA-256 of this manifest's JSON with this member empty, so that changes to other members, such as metrics, are detected.
/// </param>
/// <param name="DatasetSha256">SHA-256 of the training data. </param>
/// <param name="ClassNames">Names of the classes, in order. Absent for data sets without classes.</param>
/// <param name="Build">The <see cref="CurrentBuild"/> that has trained the state.</param>
/// <param name="Inexact">
/// True if the trial went on with other hardware or after a failed proof, so training from the start wouldn't give the same bits.
/// </param>
/// <param name="LoadSize">
/// Height to which the images of an image folder were resized. Absent for other data sets.
/// </param>
/// <param name="Crop">True if only the centre of each image was used. Absent if <paramref name="LoadSize"/> is absent.</param>
/// <param name="Format">Channels or labels of the images that the model generates. Absent for ordinary images, grey or in colour.</param>
/// <param name="InputFormat">The same for the inputs of pairs.</param>
public sealed record CheckpointManifest(
    int FormatVersion,
    string TrialId,
    string TrialHash,
    int Step,
    uint Epoch,
    IReadOnlyDictionary<string, double> Metrics,
    IReadOnlyDictionary<string, CheckpointFile> Files,
    string WeightsSha256,
    string StateSha256,
    string HardwareClass,
    DateTimeOffset WrittenAt,
    string ContentSha256,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? DatasetSha256 = null,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] IReadOnlyList<string>? ClassNames = null,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? Build = null,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] bool? Inexact = null,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] int? LoadSize = null,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] bool? Crop = null,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] PixelFormat? Format = null,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] PixelFormat? InputFormat = null
)
{
    internal const int CurrentFormatVersion = 1;

    /// <summary>The version of the program, with the hash of its sources. Empty in any other process.</summary>
    public static string CurrentBuild { get; } = AppContext.GetData("DivCo.Version") as string ?? "";

    /// <summary>
    /// Settings with which the images of an image folder were resized and cropped. Null for other data sets.
    /// </summary>
    [JsonIgnore]
    public ImagePreparation? Preparation =>
        LoadSize is { } size && Crop is { } crop
            ? new(size, crop, Format, InputFormat) { Reader = new(ReaderVersion) }
            : null;

    /// <summary>The <see cref="ImageReader.Version"/> that has read an image folder.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public int ReaderVersion { get; init; }

    /// <summary>Returns a trial's settings with the reader that its images had in the training.</summary>
    public TrainingConfig KeepReader(TrainingConfig config) =>
        config with
        {
            Dataset = config.Dataset with { Reader = new(ReaderVersion) },
        };

    /// <summary>Returns a trial's settings with the cropping and the formats that its images had, even if their folder is gone.</summary>
    public TrainingConfig KeepPreparation(TrainingConfig config) =>
        config with
        {
            Dataset = config.Dataset with
            {
                Crop = Crop ?? config.Dataset.Crop,
                Format = Format ?? config.Dataset.Format,
                InputFormat = InputFormat ?? config.Dataset.InputFormat,
            },
        };

    /// <summary>The training data's <see cref="TrainedData.PixelsSha256"/>. Null if unknown.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? PixelsSha256 { get; init; }

    /// <summary>The updates that the trial has skipped up to this step. Absent if there are none.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public SkipHistory? Skips { get; init; }

    /// <summary>The steps from which the trial's schedules, weights and averages count. Null if unknown.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public Timeline? Timeline { get; init; }

    /// <summary>The sums from which a resumed Python step continues its metric <c>recent_loss</c>. Absent for a built-in task.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public RecentLoss? RecentLoss { get; init; }

    /// <summary>The curves since the last report, from which a resumed trial continues their means and maxima. Absent at a report.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyDictionary<string, CurveSummary>? Summaries { get; init; }

    /// <summary>The count of <c>early_terminate.patience</c> when this state was saved, and so before its own metrics. Absent if there is none.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public Plateau? Plateau { get; init; }

    /// <summary>The latest validation in a loop's training. It's only this state's if it has the same step. Absent if there was none.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public LatestValidation? Validation { get; init; }

    /// <summary>Absent unless the setup of a loop has seeded PyTorch itself.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public SeededStart? SeededStart { get; init; }

    /// <summary>The entries of the user's own TorchSharp networks, so that an export needs none of their code. Absent without such networks.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyList<StateDictEntry>? StateDict { get; init; }

    /// <summary>Why this recomputed state isn't the one that the trial had at its step. Absent if it is.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? Approximation { get; init; }

    /// <summary>The trial that has trained this state with other code or data. Absent unless a user has kept it across that change.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? KeptFrom { get; init; }

    /// <summary>The signature of the process that has trained the state of a Python step. Absent for a built-in task.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public Seal? Seal { get; init; }

    /// <summary>The first and the latest steps that another build can recompute, oldest first. Absent if there are none.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyList<TrainedProof>? Proofs { get; init; }

    /// <summary>True if only evidence can show that this build computes the same bits as the one that has trained the state.</summary>
    [JsonIgnore]
    public bool IsOfOtherBuild => Build != CurrentBuild;

    /// <summary>True if the file is intact, but has a format of images that this release doesn't know. Its weights can still be exported.</summary>
    [JsonIgnore]
    public bool IsOfOtherVersion { get; private init; }

    private static readonly JsonSerializerOptions Json = new(UntrustedJson.Stored)
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        Converters = { new NonFiniteAsNullConverter() },
        WriteIndented = true,
        NewLine = "\n",
    };

    /// <summary>
    /// Returns the SHA-256 over the ASCII lines <c>weights=HEX</c>, <c>optimizer=HEX</c>, <c>step=N</c>, each ending in a line feed.
    /// </summary>
    public static string StateHash(string weightsSha256, string optimizerSha256, long step) =>
        Convert.ToHexStringLower(
            SHA256.HashData(
                Encoding.ASCII.GetBytes($"weights={weightsSha256}\noptimizer={optimizerSha256}\nstep={step}\n")
            )
        );

    /// <summary>Returns the part of the checkpoint that a step's Python may only decode with trust: all but the weights.</summary>
    public CodeInput DescribeState()
    {
        var outline = Files.GetValueOrDefault(CheckpointReader.StepFile)?.Sha256;
        var content = $"state {Files[CheckpointReader.OptimizerFile].Sha256} {outline}";
        return new($"the state of {TrialId} at step {Step}", content) { Seal = Seal };
    }

    /// <summary>Returns the manifest with <see cref="ContentSha256"/> filled in.</summary>
    internal CheckpointManifest WithContentHash() =>
        this with
        {
            ContentSha256 = Convert.ToHexStringLower(SHA256.HashData((this with { ContentSha256 = "" }).Encode())),
        };

    /// <summary>
    /// Encodes the manifest in its only valid form: indented JSON in UTF-8, members in the order of the record's parameters, with a final line feed.
    /// </summary>
    internal byte[] Encode() => [.. JsonSerializer.SerializeToUtf8Bytes(this, Json), (byte)'\n'];

    /// <summary>Decodes a manifest. Accepts only one whose bytes match its <see cref="ContentSha256"/>.</summary>
    /// <exception cref="InvalidDataException">The manifest is invalid. The message says why.</exception>
    /// <exception cref="NotSupportedException">A release with another format wrote the manifest.</exception>
    internal static CheckpointManifest Decode(ReadOnlySpan<byte> bytes)
    {
        CheckVersion(Parse<JsonElement>(bytes));
        var manifest = Parse<CheckpointManifest>(bytes);
        var unsigned = Encoding
            .UTF8.GetString(bytes)
            .Replace(
                $"\"content_sha256\": \"{manifest.ContentSha256}\"",
                "\"content_sha256\": \"\"",
                StringComparison.Ordinal
            );
        if (Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(unsigned))) != manifest.ContentSha256)
        {
            throw new InvalidDataException(
                "manifest was changed: its content_sha256 or its layout doesn't match its content"
            );
        }

        var hasKnownFormats = manifest.Format?.IsValid != false && manifest.InputFormat?.IsValid != false;
        return manifest with { IsOfOtherVersion = !hasKnownFormats };
    }

    private static T Parse<T>(ReadOnlySpan<byte> bytes)
    {
        try
        {
            return UntrustedJson.Parse<T>(bytes, Json);
        }
        catch (InvalidDataException e)
        {
            throw new InvalidDataException($"manifest is not valid JSON of a checkpoint: {e.Message}", e);
        }
    }

    private static void CheckVersion(JsonElement json)
    {
        if (
            json.ValueKind != JsonValueKind.Object
            || !json.TryGetProperty("format_version", out JsonElement version)
            || version.ValueKind != JsonValueKind.Number
        )
        {
            throw new InvalidDataException("manifest has no format_version");
        }

        if (!version.TryGetInt32(out int number) || number != CurrentFormatVersion)
        {
            throw new NotSupportedException(
                $"manifest has format_version {version}; this release reads {CurrentFormatVersion}"
            );
        }
    }
}
