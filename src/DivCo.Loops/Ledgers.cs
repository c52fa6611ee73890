using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>The lists of a trial's outputs, with which a repeated setup finds what the first one has found. Only children parse them.</summary>
internal static class Ledgers
{
    private const int MaxBytes = 64 << 20;
    private const int MaxCandidates = 8;

    /// <summary>Returns the path of a trial's ledger.</summary>
    public static string Locate(TrialFolders trial, TrainingConfig config)
    {
        var arguments = config.Step!.Arguments.Select(argument => $"{argument}").Order(StringComparer.Ordinal);
        var name = UploadName.Split(config.Spec.Module).Name;
        return trial.GetLedger(FormattableString.Invariant($"{name} {config.Seed} {string.Join(' ', arguments)}"));
    }

    /// <summary>Returns the message for a new child.</summary>
    public static SetupRole.ExpectFiles CreateRequest(TrainingConfig config, ChildHost host)
    {
        if (host.Trial is not { } trial)
        {
            return CreateRequest(config, host.FileUse, ListCandidates(config.Step!.Sweep, host.Results));
        }

        var text = Read(Locate(trial, config));
        var resumes = text != "" || new CheckpointFolder(trial.Checkpoints).ListNames().Count > 0;
        return new(host.FileUse, resumes ? [text] : [], Path.GetFullPath(trial.Root));
    }

    /// <summary>Returns the message for the process that loads a checkpoint.</summary>
    public static SetupRole.ExpectFiles CreateRequest(TrainingConfig config, string checkpoint)
    {
        TrialFolders own = new(Path.GetFullPath("../..", Path.GetFullPath(checkpoint)));
        var hasOwn = File.Exists(Locate(own, config));
        return CreateRequest(config, FileUse.Visit, hasOwn ? [own] : ListCandidates(config.Step!.Sweep, results: null));
    }

    private static SetupRole.ExpectFiles CreateRequest(
        TrainingConfig config,
        FileUse use,
        IEnumerable<TrialFolders> trials
    )
    {
        var paths = trials.Select(trial => Locate(trial, config)).Where(File.Exists);
        var newest = paths.OrderByDescending(File.GetLastWriteTimeUtc).Take(MaxCandidates);
        return new(use, [.. newest.Select(Read).Where(text => text != "")], Trial: null);
    }

    /// <summary>A check has no sweep yet. It runs the setup of a first trial, which may resume.</summary>
    private static IEnumerable<TrialFolders> ListCandidates(SweepFolder? sweep, string? results)
    {
        if (sweep is not null)
        {
            return sweep.ListTrials().Select(sweep.GetTrial);
        }

        var folders = Directory.Exists(results) ? Directory.GetDirectories(results) : [];
        return folders.Select(folder => new SweepFolder(folder).GetTrial(0));
    }

    /// <returns>Empty for a file that is missing, or can't be used.</returns>
    private static string Read(string path)
    {
        try
        {
            var isUsable =
                !FolderBounds.IsIrregular(path) && new FileInfo(path) is { Exists: true, Length: <= MaxBytes };
            return isUsable ? File.ReadAllText(path) : "";
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return "";
        }
    }
}
