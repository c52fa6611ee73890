using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Loops;

/// <summary>The content of <c>step.json</c> in the checkpoint of a user's step. It says what the step was like, and runs no code.</summary>
/// <param name="Frozen">The checksum of each tensor that the training hasn't changed. The checkpoint leaves the large ones out.</param>
/// <param name="Keys">The keys that a tensor has in the module's state_dict. A tensor whose only key is its name isn't listed.</param>
/// <param name="Versions">The versions of Python, PyTorch and the step's libraries.</param>
/// <param name="Rows">The fingerprint of the step's Dataset.</param>
/// <param name="Proof">
/// Checksums of a rehearsal of the next step: its rows, and the state after it. Null if the trial isn't exact,
/// or if the checkpoint was recomputed.
/// </param>
internal sealed record PythonStepOutline(
    IReadOnlyDictionary<string, string> Frozen,
    IReadOnlyDictionary<string, IReadOnlyList<string>> Keys,
    IReadOnlyDictionary<string, string> Versions,
    string? Rows,
    StateProof? Proof
)
{
    private const int MaxBytes = 64 << 20;

    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        Converters = { new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower, allowIntegerValues: false) },
        WriteIndented = true,
        NewLine = "\n",
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    /// <summary>True if the trial ended here, so that <see cref="Proof"/> is that of its last step instead of the next one. Loading can't compute that step again.</summary>
    public bool IsLast { get; init; }

    /// <summary>True if the optimizer's file has the generators and the place in the data. Without them, a trial can only go on as inexact.</summary>
    public bool HasFeed { get; init; }

    /// <summary>The proof of the trial's first step, if the checkpoint has no <see cref="Proof"/> of the next one. With several shards, it's only compared in the last checkpoint, or after a change of the code or the data.</summary>
    public StateProof? FirstProof { get; init; }

    /// <summary>The state that the checkpoint lacks, so that loading can warn of it. Null if none is known.</summary>
    public CarriedState? Carried { get; init; }

    /// <summary>Describes the attributes that the step was built with, so that loading can compare another module's. Only Python reads the values.</summary>
    public IReadOnlyDictionary<string, JsonElement> Attributes { get; init; } = new Dictionary<string, JsonElement>();

    /// <summary>True if the optimizer's file has declared, found or extra state, which belongs to the model.</summary>
    public bool HasDeclaredState { get; init; }

    /// <inheritdoc cref="ListedState.IsLightning"/>
    public bool IsLightning { get; init; }

    /// <inheritdoc cref="ListedState.Warning"/>
    public string? Warning { get; init; }

    /// <summary>The files and variables that the trial has read, and its initial weights.</summary>
    public IReadOnlyList<Observation> Inputs { get; init; } = [];

    /// <summary>Reads and verifies the file of a checkpoint.</summary>
    /// <exception cref="CheckpointException">The file is missing or damaged.</exception>
    public static PythonStepOutline Read(string folder, CheckpointManifest manifest)
    {
        if (manifest.Files.GetValueOrDefault(CheckpointReader.StepFile) is not { Bytes: <= MaxBytes })
        {
            throw new CheckpointException(CheckpointFault.Foreign, folder, "isn't the checkpoint of a PyTorch module");
        }

        return CheckpointReader.ReadFile(folder, CheckpointReader.StepFile, manifest, (file, length) =>
        {
            var bytes = new byte[length];
            file.ReadExactly(bytes);
            return UntrustedJson.Parse<PythonStepOutline>(bytes, _json);
        });
    }

    public byte[] Encode() => [.. JsonSerializer.SerializeToUtf8Bytes(this, _json), (byte)'\n'];

    /// <summary>Returns what a child computes differently from the one that saved the checkpoint. Null if nothing.</summary>
    /// <param name="proof">The child's proof of the same step.</param>
    /// <param name="step">Names that step, such as "next".</param>
    public static string? FindChange(StateProof saved, StateProof proof, string step)
    {
        if (saved.Rows != proof.Rows)
        {
            return $"the {step} step gets other examples";
        }

        return saved.State == proof.State
            ? null
            : $"the {step} step computes other values, or the loop has other state";
    }
}
