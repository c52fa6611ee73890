using DivCo.Children;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Connection;

/// <summary>
/// The bundles of the steps and metrics that this user trusts, by their hashes: those that <c>divco._bundle.packing</c> has written, and those that
/// <c>--trust-code</c> has added. Commands run no other code.
/// </summary>
internal static class BundleStore
{
    /// <summary>A checkpoint's folder is this many levels below the results: SWEEP/trials/0/checkpoints/NAME.</summary>
    private const int MaxLevels = 5;

    /// <summary>Returns the path of a trusted bundle. Null if the store doesn't have it.</summary>
    /// <param name="step">A value of <c>trial.module</c>.</param>
    public static string? Find(string step) =>
        UploadFields.IsUpload(step) && File.Exists(GetPath(step)) ? GetPath(step) : null;

    /// <summary>Returns the description in a trusted bundle. Null if the store doesn't have it, or if it's damaged.</summary>
    /// <inheritdoc cref="Find" path="/param"/>
    public static CodeBundle? FindDescription(string step)
    {
        try
        {
            return Find(step) is { } path ? CodeBundle.Read(path) : null;
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            return null; // the command reports this when it opens or sends the bundle
        }
    }

    /// <summary>Copies a bundle from some results, unless the store has it. The caller must have checked the <see cref="Trust"/>.</summary>
    /// <param name="step">A value of <c>trial.module</c> that has a hash.</param>
    /// <param name="folder">A folder of results, or one in it, such as a sweep's or a checkpoint's. A download counts as results.</param>
    /// <exception cref="CommandException">The bundle is missing or damaged.</exception>
    public static void Import(string step, string folder)
    {
        if (UploadContent.IsIntact(GetPath(step)))
        {
            return;
        }

        var upload = FindUpload(step, folder)
            ?? throw new CommandException(
                ExitCode.Usage,
                $"the code of {GetName(step)} is neither in {Trust.UserFolder} nor in a folder {ResultsLayout.UploadsName} at or above {Display.FormatPath(folder)}; "
                    + "fetch it with divco download, or copy the sweep's whole folder"
            );
        Add(step, upload);
    }

    /// <summary>Returns the path of a bundle that a command is about to run.</summary>
    /// <exception cref="CommandException">The store doesn't have it, or it's damaged.</exception>
    public static string LocateCode(string step) =>
        Find(step) is { } path && UploadContent.IsIntact(path)
            ? path
            : throw new CommandException(
                ExitCode.Usage,
                $"the code of {GetName(step)} is missing or damaged in {Trust.UserFolder}; name its file again, as in train.py:main"
            );

    /// <summary>Returns the path of a trusted bundle, or of weights on this machine.</summary>
    /// <param name="value">A value of one of the <see cref="UploadFields"/>.</param>
    /// <inheritdoc cref="LocateCode" path="/exception"/>
    public static string LocateTrusted(string value) =>
        value.EndsWith(UploadFields.WeightsEnding, StringComparison.Ordinal) ? value : LocateCode(value);

    private static string GetName(string step) => Violation.Shorten(UploadName.Split(step).Name);

    private static string GetPath(string step) => Trust.GetBundlePath(UploadFields.HashOf(step));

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

    private static void Add(string step, string upload)
    {
        try
        {
            _ = CodeBundle.Read(upload);
            using var source = StoredFile.OpenRead(upload); // compares each byte with the hash
            Directory.CreateDirectory(Trust.UserFolder, AtomicFile.Private | UnixFileMode.UserExecute);
            AtomicFile.Write(GetPath(step), source.CopyTo, AtomicFile.Private);
        }
        catch (Exception e)
            when (e is InvalidDataException or StoredFileException or IOException or UnauthorizedAccessException)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"can't copy {GetName(step)} from {upload} to {Trust.UserFolder}: {e.Message}"
            );
        }
    }
}
