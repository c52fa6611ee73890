using DivCo.Cli.Output;
using DivCo.Cluster.Options;
using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Settings;

namespace DivCo.Cli.Connection;

/// <summary>
/// The bundles of the steps and metrics that this user trusts, by their hashes: those that <c>divco._bundle.packing</c> has written, and those that
/// <c>--trust-code</c> has added. Commands run no other code.
/// </summary>
internal static class BundleStore
{
    /// <summary>A checkpoint's folder is this many levels below the results: SWEEP/trials/0/checkpoints/NAME.</summary>
    private const int MaxLevels = 5;

    public static string Folder =>
        Environment.GetEnvironmentVariable("DIVCO_STEPS") is { Length: > 0 } chosen
            ? Path.GetFullPath(chosen)
            : Path.Combine(ServerSettings.UserData(), "steps");

    /// <summary>Returns the path of a trusted bundle. Null if the store doesn't have it.</summary>
    /// <param name="step">A value of <c>trial.step</c>.</param>
    public static string? Find(string step) =>
        UploadFields.IsUpload(step) && File.Exists(GetPath(step)) ? GetPath(step) : null;

    /// <summary>Returns the path of a bundle that a command is about to run.</summary>
    /// <param name="step">A value of <c>trial.step</c> that has a hash.</param>
    /// <param name="folder">A folder of results, or one in it, such as a sweep's or a checkpoint's. A download counts as results.</param>
    /// <param name="trustsCode">True to add the bundle from those results to the store, if the user hasn't packed it.</param>
    /// <exception cref="CommandException">The bundle isn't trusted, or it's missing or damaged.</exception>
    public static string Locate(string step, string folder, bool trustsCode)
    {
        var name = Violation.Shorten(HiddenCharacters.Reveal(UploadName.Split(step).Name));
        if (!UploadFields.IsUpload(step))
        {
            throw new CommandException(ExitCode.Usage, $"{name} has no hash, so divco didn't write this trial");
        }

        var own = Find(step);
        if (own is not null && StoredFile.IsIntact(own))
        {
            return own;
        }

        if (own is null && !trustsCode)
        {
            throw new CommandException(ExitCode.Usage, $"{DescribeDistrust(name)}");
        }

        var upload = FindUpload(step, folder)
            ?? throw new CommandException(
                ExitCode.Usage,
                $"the code of {name} is neither in {Folder} nor in a folder {ResultsLayout.UploadsName} at or above {Display.FormatPath(folder)}; "
                    + "fetch it with divco download, or copy that folder along with the sweep"
            );
        return Add(step, name, upload);
    }

    /// <summary>Returns the path of a trusted bundle, or of weights on this machine.</summary>
    /// <param name="value">A value of one of the <see cref="UploadFields"/>.</param>
    /// <inheritdoc cref="Locate" path="/exception"/>
    public static string LocateTrusted(string value) =>
        value.EndsWith(UploadFields.WeightsEnding, StringComparison.Ordinal)
            ? value
            : Locate(value, Folder, trustsCode: false);

    public static string DescribeDistrust(string name) =>
        $"{name} is code that you haven't packed on this machine, and it would run with all your rights; "
        + "if you trust its author, add --trust-code (in Python: trust_code=True)";

    private static string GetPath(string step) => Path.Combine(Folder, $"{UploadFields.HashOf(step)}.zip");

    private static string? FindUpload(string step, string folder)
    {
        var results = new DirectoryInfo(folder);
        for (var level = 0; level <= MaxLevels && results is not null; level++)
        {
            var path = new ResultsLayout(results.FullName).GetUpload(
                UploadFields.HashOf(step) + UploadFields.BundleEnding
            );
            if (new FileInfo(path) is { Exists: true, Length: > 0, LinkTarget: null })
            {
                return path;
            }

            results = results.Parent;
        }

        return null;
    }

    private static string Add(string step, string name, string upload)
    {
        try
        {
            _ = CodeBundle.Read(upload);
            using var source = StoredFile.OpenRead(upload); // compares each byte with the hash
            Directory.CreateDirectory(Folder, AtomicFile.Private | UnixFileMode.UserExecute);
            AtomicFile.Write(GetPath(step), source.CopyTo, AtomicFile.Private);
            return GetPath(step);
        }
        catch (Exception e)
            when (e is InvalidDataException or StoredFileException or IOException or UnauthorizedAccessException)
        {
            throw new CommandException(ExitCode.Usage, $"can't copy {name} from {upload} to {Folder}: {e.Message}");
        }
    }
}
