using DivCo.Formats;

namespace DivCo.Engine.Checkpoints;

/// <summary>Reader for a checkpoint folder. It doesn't trust the files and verifies every byte.</summary>
public static class CheckpointReader
{
    public const string WeightsFile = "weights.safetensors";
    public const string OptimizerFile = "optimizer.safetensors";
    public const string TrialFile = "trial.json";
    public const string StepFile = "step.json";
    public const string ManifestFile = "manifest.json";

    private const int MaxManifestBytes = 1 << 20;

    /// <summary>Reads the manifest and checks it against the folder's name, the trial and, if given, the expected hash.</summary>
    /// <param name="anyName">True to accept a copy with a custom folder name.</param>
    public static (CheckpointManifest Manifest, string Sha256) ReadManifest(
        string folder,
        string? trialHash,
        string? manifestSha256 = null,
        bool anyName = false
    )
    {
        string path = Path.Combine(folder, ManifestFile);
        if (!Directory.Exists(folder))
        {
            throw new CheckpointException(CheckpointFault.Missing, folder, "the checkpoint folder does not exist");
        }

        bool isNamed = CheckpointName.TryParse(Path.GetFileName(folder), out int step, out uint epoch);
        if (!isNamed && !anyName)
        {
            throw new CheckpointException(
                CheckpointFault.Foreign,
                folder,
                "the folder's name is not a checkpoint name such as step-000200-e8"
            );
        }

        (CheckpointManifest manifest, string sha256) = Read(path, ParseManifest);
        var mismatch = manifest switch
        {
            _ when manifestSha256 is not null && sha256 != manifestSha256 =>
                $"has SHA-256 {sha256}, but {manifestSha256} was recorded for this checkpoint",
            _ when isNamed && (step, epoch) != (manifest.Step, manifest.Epoch) =>
                $"is of step {manifest.Step}, epoch {manifest.Epoch}, which doesn't match the folder's name",
            _ when trialHash is not null && manifest.TrialHash != trialHash =>
                $"is of another trial ({manifest.TrialId}, trial_hash {manifest.TrialHash}, not {trialHash})",
            _ => null,
        };
        return mismatch is null
            ? (manifest, sha256)
            : throw new CheckpointException(CheckpointFault.Foreign, path, mismatch);
    }

    /// <inheritdoc cref="CheckpointManifest.Decode"/>
    public static CheckpointManifest ParseManifest(Stream file, long length)
    {
        if (length > MaxManifestBytes)
        {
            throw new InvalidDataException($"manifest has {length} bytes; at most {MaxManifestBytes} are allowed");
        }

        byte[] bytes = new byte[length];
        file.ReadExactly(bytes);
        var decoded = CheckpointManifest.Decode(bytes);
        return FindDamage(decoded) is { } damage ? throw new InvalidDataException(damage) : decoded;
    }

    /// <summary>Verifies the size and hash of a file without parsing it.</summary>
    public static void VerifyFile(string folder, string name, CheckpointManifest manifest) =>
        ReadFile(folder, name, manifest, (file, _) =>
        {
            file.CopyTo(Stream.Null);
            return true;
        });

    /// <summary>Returns the names, types and shapes of a file's tensors. It doesn't verify the file's hash.</summary>
    public static IReadOnlyList<SafetensorsHeader.Entry> ListTensors(string folder, string name)
    {
        string path = Path.Combine(folder, name);
        return Open(path, file => Safetensors.ReadHeader(file, file.Length, anyType: true));
    }

    /// <summary>Reads the tensors of a file, and verifies its hash in the same pass.</summary>
    public static IReadOnlyList<TensorRecord> ReadTensors(string folder, string name, CheckpointManifest manifest) =>
        ReadFile(folder, name, manifest, Safetensors.Read);

    /// <summary>Reads a file with a function that takes the stream and its length, and verifies its hash in the same pass.</summary>
    public static T ReadFile<T>(string folder, string name, CheckpointManifest manifest, Func<Stream, long, T> read)
    {
        string path = Path.Combine(folder, name);
        CheckpointFile expected = manifest.Files[name];
        (T value, string sha256) = Read(path, (file, length) =>
            length == expected.Bytes
                ? read(file, length)
                : throw new InvalidDataException($"has {length} bytes, but the manifest says {expected.Bytes}")
        );
        return sha256 == expected.Sha256
            ? value
            : throw new CheckpointException(
                CheckpointFault.Damaged,
                path,
                $"has SHA-256 {sha256}, but the manifest says {expected.Sha256}"
            );
    }

    private static (T Value, string Sha256) Read<T>(string path, Func<Stream, long, T> read) => Open(path, file =>
        {
            using var hashing = new HashingStream(file);
            T value = read(hashing, file.Length);
            return hashing.ReadByte() < 0
                ? (value, hashing.Sha256)
                : throw new InvalidDataException("file grew while it was read");
        });

    private static T Open<T>(string path, Func<FileStream, T> read)
    {
        try
        {
            using var file = new FileStream(
                FolderBounds.RequireRegular(path),
                FileMode.Open,
                FileAccess.Read,
                FileShare.ReadWrite | FileShare.Delete,
                DurableFiles.BufferBytes
            );
            return read(file);
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            throw new CheckpointException(CheckpointFault.Missing, path, "the file is missing", e);
        }
        catch (Exception e) when (e is InvalidDataException or EndOfStreamException)
        {
            throw new CheckpointException(CheckpointFault.Damaged, path, e.Message, e);
        }
        catch (NotSupportedException e)
        {
            throw new CheckpointException(CheckpointFault.Foreign, path, e.Message, e);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new CheckpointException(CheckpointFault.Storage, path, $"cannot be read: {e.Message}", e);
        }
    }

    /// <summary>Returns the reason why a manifest contradicts itself. Null if it doesn't.</summary>
    private static string? FindDamage(CheckpointManifest manifest)
    {
        if (
            !manifest.Files.TryGetValue(WeightsFile, out var weights)
            || !manifest.Files.TryGetValue(OptimizerFile, out var optimizer)
            || !manifest.Files.Keys.All(name => name is WeightsFile or OptimizerFile or TrialFile or StepFile)
        )
        {
            return $"lists the wrong files; expected {WeightsFile}, {OptimizerFile} and, optionally, {TrialFile} and {StepFile}";
        }

        if (manifest.Step < 0 || manifest.Files.Values.Any(file => file.Bytes < 0))
        {
            return "has a negative step or size";
        }

        if (manifest.ClassNames is [])
        {
            return "has an empty list of class_names";
        }

        var state = CheckpointManifest.StateHash(weights.Sha256, optimizer.Sha256, manifest.Step);
        return (manifest.WeightsSha256, manifest.StateSha256) == (weights.Sha256, state)
            ? null
            : "weights_sha256 or state_sha256 doesn't match the files and the step";
    }
}
