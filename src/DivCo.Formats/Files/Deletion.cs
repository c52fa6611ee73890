using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>
/// The only code that deletes files; the build forbids File.Delete and Directory.Delete everywhere else. A caller says what it wants
/// to delete and why, and <see cref="Decide"/> allows or refuses it.
/// </summary>
public static partial class Deletion
{
    /// <summary>Start of the name of a checkpoint that is being deleted. No reader looks for such folders.</summary>
    public const string Prefix = ".deleting-";

    /// <summary>Decides whether something may be deleted. Doesn't touch the disk.</summary>
    public static DeletionDecision Decide(DeletionRequest request) =>
        request switch
        {
            OldCheckpoint { IsKept: true } => new(false, "its sweep keeps it"),
            OldCheckpoint old when !old.Files.All(file => IsOfSweep($"trials/0/checkpoints/step-0-e0/{file}")) => new(
                false,
                "its folder has files that divco didn't write"
            ),
            OldCheckpoint { Later: null } => new(false, "the trial has no intact checkpoint to replace it"),
            OldCheckpoint { Own: var own, Later: { } later } when !later.IsAfter(own) => new(
                false,
                $"the trial's newest checkpoint, of step {later.Step} in epoch {later.Epoch}, isn't later"
            ),
            OldCheckpoint { Own: var own, Later: { } later } when !later.Continues(own) => new(
                false,
                "the trial's newest checkpoint belongs to another training"
            ),
            OldCheckpoint => new(true, "the keep rules dropped it, and a later checkpoint is durable"),
            SweepEntry file when IsOfSweep(Path.GetRelativePath(file.Sweep!, file.Path)) => new(
                true,
                "a user deletes its sweep or trial"
            ),
            StoredUpload { IsNeeded: true } => new(false, "a sweep uses it, or is about to"),
            StoredUpload upload
                when Path.GetFileName(Path.GetDirectoryName(upload.Path)) == ResultsLayout.UploadsName => new(
                true,
                "no sweep uses it"
            ),
            CachedPack { HasSource: true } => new(true, "its source files can make it again"),
            CachedPack or WorkingFile when request.Path.EndsWith(".pack", StringComparison.Ordinal) => new(
                false,
                "it may be the only copy of its images"
            ),
            WorkingFile file when CheckpointFile().IsMatch(file.Path) => new(false, "it's part of a checkpoint"),
            WorkingFile or EmptyFolder => new(true, "it has no results"),
            WorkingFolder folder when TemporaryName().IsMatch(Path.GetFileName(folder.Path)) => new(
                true,
                "it's temporary"
            ),
            _ => new(false, "divco didn't write it"),
        };

    /// <summary>Decides like <see cref="Decide"/>, and also refuses a path that doesn't stay in its sweep's folder.</summary>
    public static DeletionDecision DecideOnDisk(DeletionRequest request)
    {
        var decision = Decide(request);
        if (!decision.IsAllowed || request.Sweep is not { } sweep || request.Path == sweep)
        {
            return decision;
        }

        try
        {
            // The last name may be a link, because deleting a link leaves its target alone.
            var parent = Path.GetDirectoryName(request.Path)!;
            if (parent != sweep)
            {
                FolderBounds.Resolve(sweep, parent);
            }

            return
                IsOfSweep(Path.GetRelativePath(sweep, request.Path))
                && FolderBounds.IsName(Path.GetFileName(request.Path))
                ? decision
                : new(false, "divco didn't write it");
        }
        catch (OutsideFolderException e)
        {
            return new(false, e.Message);
        }
    }

    /// <summary>Deletes something if <see cref="DecideOnDisk"/> allows it. Does nothing if it doesn't exist. Never follows a link.</summary>
    /// <exception cref="IOException">The file system reported an error.</exception>
    /// <exception cref="UnauthorizedAccessException">This user may not delete it.</exception>
    public static DeletionDecision Delete(DeletionRequest request)
    {
        var decision = DecideOnDisk(request);
        if (!decision.IsAllowed || !Path.Exists(request.Path))
        {
            return decision;
        }

#pragma warning disable RS0030
        switch (request)
        {
            case OldCheckpoint when IsRealFolder(request.Path):
                // Rename the folder first, so that nobody sees a partly deleted checkpoint, even after a crash.
                var renamed = Path.Combine(Path.GetDirectoryName(request.Path)!, $"{Prefix}{Guid.NewGuid():N}");
                Directory.Move(request.Path, renamed);
                Directory.Delete(renamed, recursive: true);
                break;
            case WorkingFolder:
                Directory.Delete(request.Path, recursive: true);
                break;
            case EmptyFolder:
            case SweepEntry when IsRealFolder(request.Path):
                Directory.Delete(request.Path, recursive: false);
                break;
            default:
                File.Delete(request.Path);
                break;
        }
#pragma warning restore RS0030

        return decision;
    }

    /// <summary>Returns true if a path is a folder, and not a link to one.</summary>
    internal static bool IsRealFolder(string path) => new DirectoryInfo(path) is { Exists: true, LinkTarget: null };

    internal static bool IsOfSweep(string relativePath) => SweepLayout().IsMatch(AtomicFile.GetFinalPath(relativePath));

    /// <summary>Everything that divco writes into a sweep's folder, by its path there. The folder itself is ".".</summary>
    [GeneratedRegex(
        """
            \A( \.
              | (spec\.yaml | identity | sweep\.json | trials\.csv | optuna\.log | history\.parquet | decisions\.jsonl) (\.deleting | \.old-\d+)?
              | reads\.json
              | datasets (/(places | [0-9a-f]{16})\.json)?
              | call\.json
              | \.uploads (/[0-9a-f]{64}\.(bundle | safetensors | pack | images))?
              | tensorboard (/\d+ (/samples)? (/events\.out\.tfevents\.\d+\.divco)? )?
              | sources (/\d+-[0-9a-f-]+ (/(weights\.safetensors | optimizer\.safetensors | manifest\.json))? | /\.(writing|deleting)-.+)?
              | trials (/\d+ (
                    /(metrics|skips)\.jsonl
                  | /deleted
                  | /(steps|files)-[0-9a-f]{16}
                  | /files (/files-[0-9a-f]{16})?
                  | /logs (/[^/]+\.jsonl)?
                  | /samples (/step-\d+\.png)?
                  | /checkpoints (
                        /step-\d+-e\d+ (/(weights\.safetensors | optimizer\.safetensors | (manifest|trial|step|evaluation|samples)\.json))?
                      | /\.(writing|deleting)-.+
                    )?
                )? )?
            )\z
            """,
        RegexOptions.IgnorePatternWhitespace | RegexOptions.ExplicitCapture
    )]
    private static partial Regex SweepLayout();

    [GeneratedRegex(@"/step-\d+-e\d+/[^/]+(?<!\.next)\z")]
    private static partial Regex CheckpointFile();

    /// <summary>A name with a GUID, or one that Directory.CreateTempSubdirectory made for us.</summary>
    [GeneratedRegex(@"[0-9a-f]{32}|\Adivco-[a-z]+-\w{6}\z")]
    private static partial Regex TemporaryName();
}

/// <param name="Reason">Why, as the end of a sentence about the file.</param>
public sealed record DeletionDecision(bool IsAllowed, string Reason);

/// <summary>Something to delete, with the facts that <see cref="Deletion.Decide"/> needs.</summary>
/// <param name="Sweep">The folder of the sweep that it must be in. Null if it belongs to no sweep.</param>
public abstract record DeletionRequest(string Path, string? Sweep = null);

/// <summary>A file or an empty folder of a sweep or trial that a user deletes.</summary>
public sealed record SweepEntry(string Sweep, string Path) : DeletionRequest(Path, Sweep);
