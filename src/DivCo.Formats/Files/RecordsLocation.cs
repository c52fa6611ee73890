using System.Text.Json;

namespace DivCo.Formats;

/// <summary>
/// Location of the records (the cluster's stored state) of all sweeps in a results folder. By default, the records are in <c>.divco/records</c>
/// inside the results folder. If the user chose another folder, or the disk of the results can't store records, the file <c>.divco/records.json</c>
/// (the note) names the folder with the records.
/// </summary>
/// <param name="Folder">Full path of the records.</param>
/// <param name="Host">Name of the machine that chose the folder.</param>
/// <param name="Results">The results folder that the records belong to.</param>
public sealed record RecordsLocation(string Folder, string Host, string Results)
{
    private static readonly JsonSerializerOptions _options = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    private string CopyPath => Path.Combine(Folder, "results.json");

    /// <summary>Returns <c>.divco/records</c> inside the results folder.</summary>
    public static string DefaultFolder(string results) => new ResultsLayout(results).Records;

    /// <summary>Reads the note. Null if there is none, or if it belongs to another results folder.</summary>
    public static RecordsLocation? ReadMarker(string results)
    {
        try
        {
            var json = File.ReadAllBytes(FolderBounds.RequireRegular(MarkerPath(results)));
            var marker = UntrustedJson.Parse<RecordsLocation>(json, _options);

            // If the results folder was copied, the note belongs to the original folder, and the copy must not use its records. If the folder was
            // moved, the note is still valid.
            var isCopy = !IsSame(marker.Results, results) && Directory.Exists(marker.Results);
            return isCopy ? null : marker;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            return null;
        }
    }

    /// <summary>Writes the note, so that later runs with the same results folder find the records.</summary>
    public void WriteMarker(string results)
    {
        AtomicFile.Write(CopyPath, Encode());
        Directory.CreateDirectory(Path.GetDirectoryName(MarkerPath(results))!);
        AtomicFile.Write(MarkerPath(results), Encode());
    }

    /// <summary>Returns true if the records have a copy of this note. A stranger's note can name any folder, but can't put a copy there.</summary>
    public bool IsConfirmed() =>
        File.Exists(CopyPath) && File.ReadAllText(FolderBounds.RequireRegular(CopyPath)) == Encode();

    private string Encode() => JsonSerializer.Serialize(this, _options) + "\n";

    private static bool IsSame(string folder, string other) =>
        Path.TrimEndingDirectorySeparator(folder) == Path.TrimEndingDirectorySeparator(other);

    private static string MarkerPath(string results) => new ResultsLayout(results).RecordsNote;
}
