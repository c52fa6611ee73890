using System.Security.Cryptography;
using System.Text;

namespace DivCo.Formats;

/// <summary>The part of the <see cref="ResultsLayout"/> that belongs to one trial.</summary>
public readonly record struct TrialFolders(string Root)
{
    public const string LogEnding = ".jsonl";

    private const string PicturePrefix = "step-";

    public string Checkpoints => Path.Combine(Root, "checkpoints");

    public string Samples => Path.Combine(Root, "samples");

    /// <summary>Folder of the trial's logs, with a file for each server.</summary>
    public string Logs => Path.Combine(Root, "logs");

    public string Metrics => Path.Combine(Root, "metrics.jsonl");

    /// <summary>File of the updates that the trial has skipped. It exists only if there were any.</summary>
    public string Skips => Path.Combine(Root, "skips.jsonl");

    /// <summary>The name under which a client downloads all of <see cref="ListLedgers"/>, as if it were their folder.</summary>
    public string AllLedgers => Path.Combine(Root, "files");

    /// <summary>File that exists if a user has deleted the trial or its checkpoints.</summary>
    public string DeletedMark => Path.Combine(Root, "deleted");

    /// <summary>Returns the name of a step's picture in <see cref="Samples"/>.</summary>
    public static string NamePicture(int step) => $"{PicturePrefix}{step:D6}.png";

    /// <summary>Returns the step of a picture's file. Negative for another file.</summary>
    public static int ParsePicture(string path)
    {
        var name = Path.GetFileNameWithoutExtension(path);
        var hasPrefix = name.StartsWith(PicturePrefix, StringComparison.Ordinal);
        return hasPrefix && int.TryParse(name[PicturePrefix.Length..], out var step) ? step : -1;
    }

    public string GetCheckpoint(string name) => Path.Combine(Checkpoints, name);

    public string GetPicture(int step) => Path.Combine(Samples, NamePicture(step));

    public string GetLog(string server) => Path.Combine(Logs, server + LogEnding);

    /// <summary>Returns the file in which a loop's shards count their steps. Stored trials have one for each upload of their code, and the newest counts.</summary>
    public string FindStepCounts() =>
        List("steps-*").MaxBy(File.GetLastWriteTimeUtc) ?? Path.Combine(Root, $"steps-{Hash("")}");

    /// <summary>Returns the file in which a loop lists its outputs: see <c>divco/_child/files/ledger.py</c>.</summary>
    /// <param name="call">The loop's name, its arguments and its seed, by which a check finds the file without knowing the sweep.</param>
    public string GetLedger(string call) => Path.Combine(Root, $"files-{Hash(call)}");

    public string[] ListLedgers() => List("files-*");

    /// <summary>Checks the trial's folder before it's used, see <see cref="SweepFolder.CheckLinks"/>.</summary>
    /// <inheritdoc cref="SweepFolder.CheckLinks" path="/exception"/>
    public void CheckLinks() => SweepFolder.Containing(GetCheckpoint("any")).CheckLinks(Path.GetFullPath(Root));

    /// <summary>Lists the pictures of samples, ordered by step.</summary>
    public IEnumerable<(int Step, string Path)> ListPictures() =>
        from path in Directory.Exists(Samples) ? Directory.GetFiles(Samples, $"{PicturePrefix}*.png") : []
        let step = ParsePicture(path)
        where step >= 0
        orderby step
        select (step, path);

    private static string Hash(string text) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)))[..16];

    private string[] List(string pattern) => Directory.Exists(Root) ? Directory.GetFiles(Root, pattern) : [];
}
